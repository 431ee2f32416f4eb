// What each soak checks and needs. Each NAME.soak.ts in test/ has an entry.

export interface Soak {
  readonly checks: string
  /** `short` takes under two minutes with its default arguments, and `long` more. `vm` needs a virtual machine. */
  readonly size: 'short' | 'long' | 'vm'
  /** The arguments with which a long soak takes under two minutes, and downloads nothing. */
  readonly quick?: string
  /** What it needs besides the programs that `npm run setup` installs, root and the docker client. */
  readonly programs?: readonly string[]
  /** `downloads` are packages or programs from outside the machine. */
  readonly needs?: readonly ('reference data' | 'downloads' | 'built packages')[]
}

type Details = Pick<Soak, 'quick' | 'programs' | 'needs'>

const short = (checks: string, ...programs: string[]): Soak => ({ checks, size: 'short', programs })
const long = (checks: string, details: Details = {}): Soak => ({ checks, size: 'long', ...details })
const vm = (checks: string): Soak => ({ checks, size: 'vm', needs: ['downloads'] })

const DOWNLOADS: Details = { needs: ['downloads'] }
const DATABASES = ['psql', 'mariadbd']

export const SOAKS: Readonly<Record<string, Soak>> = {
  'address-job': long('DNS follows the gateways through power failures, a drain and reboots', {
    programs: ['knotd', 'kdig'],
    needs: ['downloads'],
  }),
  'api-fuzz': long('invalid requests to the Engine API', { quick: '3000', needs: ['reference data'] }),
  applications: long('real applications through the README', { needs: ['reference data', 'downloads'] }),
  arm64: vm('the ARM64 package, in a swarm with an x86-64 host'),
  'auto-dump': short('shoal.dump=auto with real databases', ...DATABASES),
  'background-work': long('a leader keeps its term during backups and transfers', { quick: '--megabytes 100 backup' }),
  'backup-damage': long('damaged backups are reported and repaired', {
    quick: 'directory data-lost found-by-verify',
    needs: ['downloads'],
  }),
  backups: long('the modes of backups, and their failures', { quick: 'stop command' }),
  barriers: long('a lossless failover loses no write', { programs: ['psql', 'redis-server', 'git'] }),
  'broken-tunnels': short('status and the doctor report two NATs and blocked UDP', 'wireguard-go'),
  'build-context': long("the daemon's memory with a large build context", { quick: '20000' }),
  'build-files': long('random build files give a plan or an error', { quick: '5000' }),
  'build-kills': long('builds whose client or daemon is killed', { quick: '8' }),
  chaos: long('five managers under faults lose no write', { quick: '0.5', programs: ['cc'] }),
  churn: long("the managers' memory during an hour of changes"),
  'cluster-plants': long('the cluster simulation finds planted bugs'),
  'cluster-simulation': long('the whole cluster on virtual time', { quick: '3 --no-shrink' }),
  'cluster-upgrade': long('a cluster of the previous release is upgraded node by node', DOWNLOADS),
  'compose-config': long('the loader agrees with Docker Compose 5', { quick: '100' }),
  'compose-kills': long('the daemon is killed during up, down and stack deploy', { quick: '9' }),
  'config-fuzz': long('random config.json files for the runtime, under sanitizers', { quick: '100' }),
  'container-races': long('overlapping requests to containers, and daemon kills', { quick: '80' }),
  copies: long('random moves and restores lose no write', { quick: '2 --no-shrink' }),
  'copies-simulation': long('the soak copies on the simulated cluster', { quick: '40 --no-shrink' }),
  'cutover-power': long('power failures in each step of a cutover', { quick: 'migration:home' }),
  data: long('PostgreSQL is moved, backed up to S3, and rebuilt', DOWNLOADS),
  'data-path': long('WireGuard through restarts and a restore', { programs: ['wireguard-go', 'tcpdump'] }),
  differential: long('random commands on Shoal and dockerd', { quick: '3 --no-shrink', programs: ['dockerd'] }),
  dumps: long('dumps load into MariaDB and the PostgreSQL in NEW_POSTGRES', { programs: DATABASES }),
  forecast: long('forecasts promise no more than happens', { quick: '20' }),
  'gateway-failover': short("the manual's keepalived example", 'keepalived', 'pebble'),
  'gateway-orders': short('the leader is killed at each step of an ACME order', 'pebble'),
  hold: long('held requests are stored once through deploys, moves and reboots', { programs: ['psql'] }),
  'hold-clients': short('5,000 clients of held routes, also with the HAProxy in HAPROXY3'),
  hosts: vm('the Debian package on each supported kernel'),
  install: long('the packages install and leave nothing behind', {
    programs: ['mmdebstrap'],
    needs: ['built packages', 'downloads'],
  }),
  ipv6: long('hosts that have only IPv6', { programs: ['wireguard-go', 'tcpdump'] }),
  'kernel-wireguard': vm("the data path with the kernel's WireGuard"),
  'lab-delay': vm("the delay of a lab's links"),
  'large-service': long('100,000 tasks cause no election', { quick: '5000' }),
  'late-failure-plants': long('the scenarios of releases that fail late find planted bugs'),
  'log-retention': long('kept logs have each line once through deploys and failures'),
  maintenance: vm('upgrades, rollbacks and reboots under load'),
  'mixed-streams': long('streams between nodes of two releases', DOWNLOADS),
  monitoring: long("Prometheus's rules and webhooks while hosts fail", { programs: ['prometheus'] }),
  mutation: long('the tests notice changed conditions of the manager'),
  native: long('many containers leave nothing behind', { quick: '50 100' }),
  'native-kills': long('SIGKILL at each system call of the runtime and the shim', {
    quick: '40',
    programs: ['strace'],
  }),
  networks: long('records and kernels agree after random changes of networks', { quick: '500 host' }),
  'offline-upgrade': long('a stopped cluster of 0.2.0 is upgraded', DOWNLOADS),
  operations: long('the guarantees under random actions and faults', { programs: ['psql', 'pebble', 'cc'] }),
  parsers: long('changed input for each parser', { quick: '200' }),
  pauses: long('all simulated pauses in a large cluster'),
  postgres: long('examples/postgres under steady writes', { programs: ['psql'], needs: ['downloads'] }),
  pressure: long('hosts without free CPU or memory have no election or failover'),
  'pressure-vm': vm('a memory leak and a fork loop under systemd'),
  'previous-release': long("operators' scripts give the results of the previous release", {
    quick: 'engine secrets services',
  }),
  'project-faults': long('a simulated power failure at each commit of a deploy', {
    quick: '--operation deploy --victim home --commits 20-23',
  }),
  'project-plants': long('the project simulation finds planted bugs'),
  'project-simulation': long('generated projects through many releases', { quick: '--actions 60' }),
  'project-upgrade': long('a project of the previous release through an upgrade', DOWNLOADS),
  projects: long('15 popular Compose projects', { quick: '--first-deploy umami', needs: ['reference data'] }),
  'protocol-fuzz': long('invalid clients of the shim, under sanitizers', { quick: '300' }),
  races: long('concurrent clients of one daemon, and its memory', { quick: '0.5' }),
  'raft-faults': long("the Raft core's tests find planted bugs", { quick: 'twice' }),
  readme: vm("the README's commands, from a laptop to three hosts"),
  real: long('examples/shop under load through ordinary operation', DOWNLOADS),
  'registry-faults': long('forecasts while the registry fails', { quick: '10' }),
  'release-errors': long('false alarms and the time to detect a failing release', { quick: '2' }),
  'release-matrix': long('good and bad releases in five layouts, with simulated visitors', { quick: '--cells proxy' }),
  'release-matrix-plants': short('the release matrix finds planted bugs'),
  requests: long('shoal and docker 28 send the same requests', { quick: '20' }),
  'root-expiry': short('a swarm recovers from an expired root CA'),
  runtimes: long('the runtime agrees with crun and runc', { quick: '20', programs: ['crun', 'runc'] }),
  seeds: long('the randomized tests with new seeds', { quick: '1 simulation/simulation' }),
  sim: long('Raft under simulated faults', { quick: '50 --from-start' }),
  'sim-plants': long('the Raft simulation finds planted bugs'),
  'sized-volumes-vm': vm('a sized volume is frozen, balanced and trimmed'),
  'snapshots-vm': vm('what standbys assume of btrfs'),
  'standby-vm': vm('a standby through reboots and a failover'),
  starts: long('a killed daemon starts within 10 s', { quick: '12' }),
  'swarm-generated': long('generated Docker swarms are imported and reverted', { programs: ['dockerd', 'sshd'] }),
  'swarm-import': long('an import under load, with kills', { programs: ['dockerd', 'sshd'] }),
  'swarm-import-vm': vm('an import with systemd and IPVS'),
  timeline: long('each fault is in the timeline and the charts'),
  tools: long('programs that use the Engine API', { programs: ['micromamba'], needs: ['downloads'] }),
  traefik: short('a static Traefik routes to two projects, also after the loss of a host', 'traefik'),
  untouched: long('faults of managers restart no container', { quick: '0.7' }),
  'update-outcomes': long('good updates complete and bad ones roll back', { quick: '1000' }),
  upgrade: long('the packages are upgraded under systemd', {
    programs: ['mmdebstrap'],
    needs: ['built packages', 'downloads'],
  }),
  'volume-failover': long('a standby through each kind of failure, some with MariaDB and SQLite', {
    quick: '--rounds 1 move',
    programs: ['psql'],
  }),
  'volume-homes': long('failures in each phase of a move', { quick: 'little' }),
  'volume-size': short('a sized volume is converted, grown, restored and moved'),
  vpn: long('changed addresses and blocked ports on a VPN', { programs: ['wireguard-go'] }),
  'write-failures': long('each write of init, join, boot and leave fails in turn'),
}

/** Returns the arguments of a soak in a quick run, or null if it is not part of one. */
export function quickArguments({ size, quick }: Soak): string[] | null {
  return size === 'short' ? [] : (quick?.split(' ') ?? null)
}

/** Returns a table of the soaks. */
export function listSoaks(soaks: Readonly<Record<string, Soak>>): string {
  const rows = Object.entries(soaks).map(([name, soak]) => [
    name,
    soak.size,
    soak.checks,
    [...(soak.programs ?? []), ...(soak.needs ?? [])].join(', '),
    soak.size === 'short' ? '(default)' : (soak.quick ?? ''),
  ])
  const table = [['NAME', 'SIZE', 'CHECKS', 'NEEDS', 'ARGUMENTS WITH --quick'], ...rows]
  const widths = table[0]!.map((_, i) => Math.max(...table.map((row) => row[i]!.length)))
  const lines = table.map((row) => row.map((cell, i) => cell.padEnd(widths[i]!)).join('  '))
  return lines.map((line) => line.trimEnd()).join('\n')
}
