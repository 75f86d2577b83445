package servicefile

import (
	"slices"
	"strings"
)

// settings has the top-level keys of Consul's configuration. An entry that ends in an underscore
// stands for all keys that begin with it, which also covers most keys of future versions.
var settings = strings.Fields(`
	acl acl_ addresses advertise_ alt_domain audit auto_ autopilot bind_addr bootstrap bootstrap_expect ca_ cache cert_file
	check_output_max_size check_update_interval client_addr cloud config_entries connect data_dir datacenter default_ disable_
	discard_check_output discovery_max_stale dns_config domain enable_ encrypt encrypt_ experiments gossip_ http_config key_file
	leave_on_terminate license_ limits locality log_ max_query_time node_ non_voting_server partition peering performance pid_file
	ports primary_ protocol raft_ read_replica reconnect_ recursors rejoin_after_leave reporting retry_ rpc segment segments serf_
	server server_ session_ttl_min skip_leave_on_interrupt snapshot_agent start_ syslog_facility tagged_addresses telemetry tls tls_
	translate_wan_addrs ui ui_ unix_sockets use_streaming_backend verify_ watches xds`)

func isSetting(key string) bool {
	first, _, found := strings.Cut(key, "_")
	return slices.Contains(settings, key) || found && slices.Contains(settings, first+"_")
}
