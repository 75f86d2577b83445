package manual_test

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// tests holds the names of tests, separated by spaces, by the folder of their package.
type tests map[string]string

// promises lists the tests that can disprove each promise.
var promises = []struct {
	numbers []int // in reference/guarantees.md; nil for a promise of another page
	about   string
	tests   tests
}{
	{[]int{1}, "Kept", tests{
		"raftstore": "TestKilledProcessLosesNothing TestInterruptedVoteElectsNoStaleCandidate TestFailpoints",
		"tests/e2e": "TestKillAllWhileWriting TestPowerCuts TestFailedSyncEndsTheLeader",
	}},
	{[]int{2}, "Once", tests{
		"registry":     "TestIdempotencyKey TestRenewal",
		"registry/sim": "TestSeeds",
		"tests/e2e":    "TestLeaderKilledUnderLeases",
	}},
	{[]int{3}, "Never early", tests{
		"registry/expiry":   "TestNewLeaderGivesThreeQuarters TestStallIsNotBelieved TestSuspendDoesNotCount",
		"internal/node":     "TestAnUnreachableLeaderExpiresNoLease TestLeaseTimeStopsWhateverFailsRenewals TestStoppingNodeExpiresNothing",
		"registry/sim":      "TestSeeds",
		"tests/e2e":         "TestLeaderPausedTwice TestRollingRestartUnderLeases",
		"tests/conformance": "TestRunningHoldersSurvive",
	}},
	{[]int{4}, "On time", tests{
		"registry/expiry": "TestManyEndAtOnceInSteps TestStallsDoNotKeepASilentLease",
		"registry/sim":    "TestSeeds",
		"tests/e2e":       "TestThousandsThatFallSilentAtOnceEndOnTime",
	}},
	{[]int{3, 4}, "while commits are slow", tests{
		"internal/node": "TestSlowCommitsExpireOnlySilentLeases TestUncommittedRenewalIsNotSilence TestBacklogOnAFollowerSuspendsExpiry",
	}},
	{[]int{2, 3, 6}, "for pinged leases", tests{
		"internal/incident": "TestYearOfAWeekdayJob TestJobs",
		"registry/expiry":   "TestPingedLeaseKeepsItsAge TestGraceOfPingedLeaseIsBounded TestPingBeforeItsExpireWins TestPingsSurviveRestarts",
		"internal/node":     "TestPingedLeaseExpiresOnTimeDespiteFaults TestFlappingLeadersDoNotHideADeadJob TestPingedLeaseKeepsItsAgeInASnapshot",
	}},
	{[]int{4}, "under mass expiry protection", tests{
		"registry/expiry": "TestProtectorThatNeverTripsChangesNothing TestHoldEndsAfterItsLongest",
		"tests/e2e":       "TestMassesAreHeldAndReleased",
	}},
	{[]int{5}, "One holder", tests{
		"registry":      "TestStateIsTheModel TestExpirationIsConditional TestRestartGivesNothingAgain",
		"internal/node": "TestVirtualHours TestWipedFirstNodeIsFencedAndRejoins",
	}},
	{[]int{6}, "Ordered", tests{
		"registry":      "TestRenewal TestStateIsTheModel",
		"internal/node": "TestVirtualHours",
	}},
	{[]int{7}, "No gap", tests{
		"registry/watch": "TestHubIsTheList",
		"api":            "TestStreamResumes TestCompacted",
		"clientsdk":      "TestWatchGoesOnWhereItWas",
		"internal/node":  "TestClusterStorm",
	}},
	{[]int{8}, "Mail", tests{
		"registry/mail":    "TestMailIsTheModel TestSendAgainHasOneEffect TestNothingOvertakesAStrictMessageThatDidNotFit TestDeviceRunsItsCommandsInOrder",
		"internal/node":    "TestMailIsHandledInOrderOrReported",
		"clientsdk":        "TestInboxUnderFaults",
		"clientsdk/outbox": "TestWhatWasPutSurvivesACrash",
		"tests/e2e":        "TestKillAllWhileSending",
	}},
	{[]int{9}, "Honest reads", tests{
		"raftstore":           "TestLeaderLeaseEndsBeforeAFollowerVotes",
		"internal/node":       "TestConditions TestVirtualHours TestLinearizableReadsAreOfALaterEntry",
		"internal/node/pulse": "TestOnlyAServingLeaderVouches",
		"tests/e2e":           "TestOneNodeOfThreeLeft",
	}},
	{[]int{10}, "The same everywhere", tests{
		"registry":      "TestStateDBAndLogMakeTheSameState TestReloadedTwinIsTheSame",
		"internal/node": "TestANodeThatDiffersEnds",
	}},
	{[]int{11}, "No amnesia", tests{
		"raftstore/datadir": "TestDamageIsNeverSilent TestLostTransactionIsNoticed TestEveryByteInUse TestWrongFilesAreRefused",
		"tests/e2e":         "TestForeignAndDamagedDataDirectoriesAreRefused",
	}},
	{[]int{12}, "Gossip decides nothing", tests{
		"internal/membership": "TestFreshNodesFoundOneCluster TestAWipedDiskIsAnotherServer",
		"tests/e2e":           "TestSecondNodeOfANameHarmsNobody",
	}},
	{[]int{13}, "Locks", tests{
		"registry/lock":          "TestLockPassesInOrderOnReleaseAndExpiry TestSlotStaysBlockedUnlessItsHolderHasStopped TestStrictestLimitCounts TestRestoreEndsContendersAndBlocksTheirSlots TestRestoreBlocksTheSlotsOfTheReplacedState TestLocksExcludeAndSurviveRestarts",
		"registry/sim":           "TestSeeds",
		"api":                    "TestTurnIsNotToldFromAStaleReplica",
		"clientsdk/rollcalltest": "TestLeadersTakeTurnsInOrderOfArrival",
		"tests/locks":            "TestOnlyOneHolderRuns",
	}},
	{[]int{13}, "holders stop in time", tests{
		"api":                    "TestCutOffHolderStopsAMarginBeforeTheNextStarts TestEvictedHolderKeepsItsTimeToStop",
		"clientsdk/rollcalltest": "TestLeadReportsALostLock",
		"internal/cli/supervise": "TestSIGKILLIsDueBeforeTheExpiry TestGroupDiesWithItsWatchdog",
		"tests/locks":            "TestOnlyOneHolderRuns",
	}},
	{nil, "children, owners and their mail", tests{
		"registry/sim":  "TestSeeds",
		"internal/node": "TestCascadeSurvivesItsLeader",
	}},
	{nil, "backups and restores", tests{
		"raftstore":     "TestABackupIsCheckedWhole TestARestoreDiesWithItsLeader",
		"internal/node": "TestBackupKeepsPresence TestRestoreRevivesNoTicketKey",
		"tests/e2e":     "TestBackupUnderLoadIsRestoredTwice",
	}},
	{nil, "followers catch up, stuck leaders are replaced", tests{
		"internal/node": "TestFollowerCatchesUpAfterALostResponse TestStuckLeaderFailsItsProbesAndIsReplaced",
		"raftstore":     "TestSnapshotReplacesAConflictingLog TestDamagedSnapshotIsReplacedForAFollower TestSlowOwnSnapshotKeepsTheInstalledOne",
	}},
	{nil, "the bounds of a failover", tests{
		"internal/node": "TestFailoverOnAQuietNetwork TestConditions TestAFollowerCannotUnseatTheLeader",
	}},
	{nil, "a lost majority", tests{
		"internal/node": "TestALostMajorityIsRecovered TestTheLostDoNotComeBack",
		"tests/e2e":     "TestAMajorityIsLostForEver",
	}},
	{nil, "growing, shrinking, moving, upgrading", tests{
		"tests/e2e": "TestOperatorsKeepLeasesAlive TestReplacedDiskJoinsAsANewServer TestRollingUpgradeUnderClients",
	}},
	{nil, "only nodes with the secret get in", tests{
		"internal/secret": "TestDerivedValuesNeverChange",
		"internal/peer":   "TestBothSidesLogWhyTheyRefuse TestOnlyTheCertificateOfTheHelloIsAccepted",
		"gossip":          "TestRollingRestartsEncryptAndRotate",
	}},
	{nil, "securing, rotating, leaks, floods", tests{
		"tests/e2e": "TestReleasedClusterBecomesSecured TestSecretIsRotatedUnderClients TestSecretsAndTokensAppearNowhere TestLeasesAreRenewedDuringFloods",
	}},
	{nil, "tokens", tests{
		"internal/node": "TestEveryRouteAgainstEveryToken TestEveryFrameAgainstEveryToken",
		"api":           "TestEverythingOpenEndsWithItsToken TestLaggingNodeNeverCallsARightTokenUnknown",
		"clientsdk":     "TestOnlyAVerifiedNodeGetsTheToken TestTwoRefusalsCostNoLease",
	}},
	{nil, "which reader sees which kind of lease", tests{
		"tests/e2e": "TestWhoSeesWhichLease",
	}},
	{nil, "integrations never say 'nobody' by mistake", tests{
		"tests/e2e":     "TestIntegrationsFollowFailovers TestIntegrationsRefuseUntilTheNodeKnows",
		"internal/node": "TestConsulChecksExpireAndReviveAcrossAFailover",
	}},
	{nil, "an agent keeps machines apart, and outlasts a partition", tests{
		"internal/agent":         "TestTwoAgentsKeepTheSameIDApart TestAgentServesItsLastViewWithoutTheCluster",
		"internal/tools/interop": "TestTraefikFollowsAServiceThroughAgents",
	}},
	{nil, "overload: renewals are refused last", tests{
		"internal/node": "TestRenewalsAreShedLast",
		"tests/e2e":     "TestOverload",
	}},
}

func TestTestsOfPromisesExist(t *testing.T) {
	for _, p := range promises {
		for dir, names := range p.tests {
			for name := range strings.FieldsSeq(names) {
				if !slices.Contains(project(t).tests[dir], name) {
					t.Errorf("promise %q: %s has no test %s", p.about, dir, name)
				}
			}
		}
	}
}

func TestEveryPromiseHasTests(t *testing.T) {
	_, section, _ := strings.Cut(readText(t, "docs/reference/guarantees.md"), "\n## Promised\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var promised, tested []int
	for _, m := range regexp.MustCompile(`(?m)^(\d+)\. `).FindAllStringSubmatch(section, -1) {
		number, _ := strconv.Atoi(m[1]) // the pattern admits only digits
		promised = append(promised, number)
	}
	for _, p := range promises {
		tested = append(tested, p.numbers...)
	}
	slices.Sort(tested)
	if tested = slices.Compact(tested); !slices.Equal(promised, tested) {
		t.Errorf("guarantees.md makes the promises %v, but promises has tests for %v", promised, tested)
	}
}
