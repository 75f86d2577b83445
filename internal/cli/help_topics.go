package cli

// commandTopics orders the commands in rollcall --help. The four jobs have their names from the README.
var commandTopics = []topic{
	{"Get started", "dev status help version completion"},
	{"Find a service", "run alive services watch wait drain drains agent register heartbeat meta leave"},
	{"See who is online", "owner owners forget ticket-key kick ban"},
	{"Let only one run", "lock locks"},
	{"Hear when something dies", "incidents why history availability expect silence ping jobs ping-key retire"},
	{"Send messages", "send recv mailbox mail"},
	{"Operate a cluster", "server cluster doctor healthcheck secret token evict force-leave bench"},
}

const commonFlags = "Common flags"

// flagTopics orders the flags of each command that has more than ten of its own, or that
// gives a shared flag a meaning of its own.
var flagTopics = map[string][]topic{
	"dev":    append([]topic{{commonFlags, "demo http-addr data-dir log-level dns-addr consul-addr allowed-origins notify"}}, nodeTopics...),
	"server": append([]topic{{commonFlags, "config check-config node-id data-dir http-addr raft-addr gossip-addr advertise join bootstrap-expect secret-file"}}, nodeTopics...),
	"agent": {
		{commonFlags, "addr token-file services node advertise ttl"},
		{"Service files", "check-config reload secrets-dir enable-local-script-checks"},
		{"Containers", "docker docker-project docker-published docker-keep-listed"},
		{"Consul API", "consul-addr consul-datacenter node-meta keep-dead"},
		{"DNS", "dns-addr dns-zone dns-ttl dns-recursors dns-udp-size"},
		{"Security", "consul-token-file allowed-hosts insecure"},
		{"Data and monitoring", "data-dir log-format monitor-addr"},
	},
	"run": {
		{commonFlags, "service id address check ttl tag meta"},
		{"Starting and stopping", "start-first wait report-restart warn-after drain-wait stop-timeout"},
		{"Owner and parent", "owner parent parent-epoch"},
		{"Competing for an id", "exclusive stop-when-lost reclaim grace linger start-timeout"},
	},
	"lock": {
		{commonFlags, "wait ttl limit min-hold per-request quiet"},
		{"Detecting a hung command", "check check-cmd start-timeout max-hold"},
		{"Stopping the command", "grace linger"},
		{"Describing the holder", "address meta"},
	},
	"ping": {
		{commonFlags, "schedule tz ttl grace service"},
		{"Watching a run", "keep-output heartbeat max-duration start"},
		{"Reporting a failure", "failed exit reason await-retry"},
		{"Several machines and retries", "once retry-failed stopped wait"},
		{"Describing the job", "tag meta address"},
	},
	"watch": {
		{commonFlags, "id prefix tag owner on after"},
		{"People and counts", "view presence"},
		{"Hooks", "exec post state header-file hook-timeout tries retry-pause skip-failed"},
		{"Alerts", "format test min-instances grace group-wait forget-after include-owned by-severity label dashboard-url"},
	},
	"alive": {
		{commonFlags, "watch tag state prefix"},
		{"More filters", "meta owner parent flapping"},
		{"History and paging", "at at-revision limit cursor"},
	},
	"expect": {
		{commonFlags, "min grace tolerate delete file prune dry-run"},
		{"Cron jobs", "schedule tz ttl max-duration await-retry service tag"},
	},
	"silence": {
		{commonFlags, "for reason author end"},
		{"What to silence", "id service machine tag"},
		{"Planned silences", "from schedule tz planned"},
	},
	"token create":   {{commonFlags, "role name expires"}, {"Scope", "ns id service send-to backup"}},
	"ticket-key add": {{commonFlags, "ns name"}},
	"bench":          benchTopics,
	"bench renew":    benchTopics,
	"bench grant":    benchTopics,
	"bench presence": {{commonFlags, "people rate duration"}, {"People", "follows rooms room-size ttl"}, {"Measuring", "search within quiet endpoints"}},
	"bench soak":     {{commonFlags, "duration leases rate"}, {"Load", "ttl flappers watchers lists mail endpoints"}, {"Measuring", "every growth file-growth"}},
	"bench scale": {
		{commonFlags, "leases period way"},
		{"Load", "services watchers churn per-connection"},
		{"Cluster", "voters edges groups cores memory disk sync nic headroom cost"},
	},
}

var nodeTopics = []topic{
	{"Node", "config node-id raft-addr gossip-addr advertise"},
	{"Alerts", "notify test-notify dashboard-url"},
	{"Security", "secret-file secret-mode insecure allow-no-secret tls-cert tls-key allowed-hosts allowed-origins audit-log"},
	{"Logs and monitoring", "log-level log-format monitor-addr service-metrics metrics-name-all debug-addr"},
	{"Cluster", "join bootstrap-expect edge max-voters dead-node-after grow-after quorum-wait when-removed hold-rules raft-multiplier snapshot-bytes"},
	{"Backups", "backup-dir backup-interval backup-keep"},
	{"Leases", "default-ttl min-ttl max-ttl max-ping-ttl protection"},
	{"History", "event-age event-max event-bytes certificate-age certificate-max incident-age"},
	{"DNS", "dns-addr dns-zone dns-ttl dns-namespaces dns-unready dns-recursors dns-udp-size"},
	{"Consul API", "consul-addr consul-datacenter consul-namespace consul-node consul-short-indexes"},
	{"Messages", "max-message mailbox-messages mailbox-bytes mail-bytes max-attempts dead-letter-age dead-letter-max tombstone-age tombstone-max"},
	{"Limits of a node", "max-body max-sessions max-watches max-unfinished refusal-rate"},
	{"Limits of tokens and namespaces", "token-rate token-renewal-rate max-namespaces namespace-leases namespace-watches namespace-mail-bytes tenant-share"},
	{"Limits of people with tickets", "owner-leases owner-sessions owner-watches owner-mail-bytes owner-rate owner-renewal-rate owner-message-rate"},
}

var benchTopics = []topic{
	{commonFlags, "leases workers rate duration runs"},
	{"Requests", "mode batch pipeline codec endpoints"},
	{"Leases", "service ttl full keep"},
}

// sharedTopics follow a command's own flags.
var sharedTopics = []topic{
	{"Connection", "addr ns token-file cacert timeout"},
	{"Consistency", "consistency max-stale min-revision"},
	{"General", "output help"},
}
