// Generates commands with flags that docker documents.
import { intBetween, type Rng, seededRng } from '../../../src/common/rng.js'

export interface Invocation {
  /** Such as "service create -d". */
  readonly command: string
  readonly flags: readonly string[]
  readonly args: string
}

export const argv = ({ command, flags, args }: Invocation): string[] =>
  [...command.split(' '), ...flags, ...args.split(' ')].filter(Boolean)

/** For each flag, or several with spaces between them, its values with `|` between them. */
type Flags = Readonly<Record<string, string>>

const BOOLEAN = 'true|true|false'
const DURATION = '0s|1500ms|1m30s|1.5h'
const SIZE = '0|64m|1.5G|10000000|32MiB'
const CPUS = '0|0.25|2|1.001'
const PAIR = 'a=1|a=2|b=x=y|b|c=|d=x,y'
const ENV = 'A=1|A=2|B=x=y|C=|INHERITED|UNSET'
const HOST = 'a:10.0.0.1|a:10.0.0.2|b=10.0.0.3|c:fd00::1|c=[fd00::2]|g:host-gateway'
const ULIMIT = 'nofile=10|nofile=20:30|core=-1|nproc=0:5'
const SYSCTL = 'net.core.somaxconn=5|net.core.somaxconn=6|net.ipv4.ip_local_port_range=1 2'
const MOUNT = [
  'src=v,dst=/a',
  'source=w,target=/a,ro',
  'dst=/a/b,volume-nocopy',
  'Type=Volume,destination=/c,readonly=False',
  'src=v,dst=/d,volume-nocopy=0,volume-subpath=s,volume-label=a=b,volume-label=c',
  'dst=/e,volume-driver=local,volume-opt=type=nfs,"volume-opt=o=addr=h,rw"',
  'type=bind,src=./x,dst=/f',
  'type=bind,src=/x,dst=/g,bind-propagation=RSlave,consistency=cached',
  'type=bind,src=/x,dst=/h,bind-recursive=disabled',
  'type=bind,src=/x,dst=/i,ro=1,bind-recursive=writable',
  'type=tmpfs,dst=/t,tmpfs-size=1m,tmpfs-mode=1770',
].join('|')
const PROCESS: Flags = {
  'cap-add cap-drop': 'NET_ADMIN|cap_net_admin|chown|CAP_KILL|ALL',
  entrypoint: `|/init|sh -c 'a b'|run --name="a b" c\\ d`,
  'health-cmd': 'true|test -e /a|',
  'health-interval health-timeout health-start-period health-start-interval': DURATION,
  'health-retries oom-score-adj': '0|3',
  'hostname user': 'a|',
  'init read-only tty no-healthcheck': BOOLEAN,
  'log-driver': 'local|json-file',
  'log-opt': 'max-size=1m|max-file=2',
  'stop-signal': 'SIGINT|9',
  workdir: '/w|',
}
const RESOURCES: Flags = {
  'blkio-weight cpu-period cpu-quota cpu-shares cpu-rt-period cpu-rt-runtime': '0|1000',
  cpus: CPUS,
  'cpuset-cpus cpuset-mems': '0|0-1,3',
  'memory memory-reservation': SIZE,
  'memory-swap': '-1|2g',
  'pids-limit': '-1|0|50',
  restart: 'no|always|on-failure|on-failure:3|unless-stopped',
}
const ENDPOINT: Flags = {
  ip: '10.1.0.5',
  ip6: 'fd00::5',
  link: 'db|db:alias',
  'link-local-ip': '169.254.0.1|169.254.0.2',
}
const DNS: Flags = { dns: '10.0.0.9|10.0.0.1|fd00::1', 'dns-option': 'rotate|ndots:2', 'dns-search': 'b.test|a.test' }
const CONTAINER: Flags = {
  ...PROCESS,
  ...RESOURCES,
  ...ENDPOINT,
  ...DNS,
  'add-host': HOST,
  'annotation label': PAIR,
  'blkio-weight-device device-read-iops device-write-iops': '/dev/a:100|/dev/b:200',
  'device-read-bps device-write-bps': '/dev/a:1mb|/dev/b:200',
  'cgroup-parent domainname group-add name runtime volume-driver volumes-from network-alias': 'aa|bb',
  'cgroupns ipc pid userns uts': 'host',
  device: '/dev/a|/dev/a:r|/dev/a:/dev/b|/dev/a:/dev/b:rw|vendor.test/gpu=0',
  'device-cgroup-rule': 'c 1:3 rw',
  env: ENV,
  'env-file': 'vars',
  expose: '80|53/udp|90-92',
  gpus: 'all|2|"device=0,1"|count=1,capabilities=utility',
  'interactive oom-kill-disable privileged publish-all rm': BOOLEAN,
  'label-file': 'labels',
  'mac-address': '02:00:00:00:00:01',
  'memory-swappiness stop-timeout': '-1|0|60',
  mount: MOUNT,
  network:
    'n1|n2|host|name=n3,alias=a,alias=b,ip=10.1.0.6|name=n4,ip6=fd00::6,driver-opt=a=b,gw-priority=2|name=n5,link-local-ip=169.254.1.1,link-local-ip=169.254.1.2',
  platform: 'linux/arm64|linux/arm/v7',
  publish: '80|8080:80|127.0.0.1::80|[::1]:81:80/UDP|70-71:90-91|70-72:80|published=82,target=80,protocol=udp',
  'security-opt': 'no-new-privileges|label=disable|seccomp=seccomp.json|seccomp=unconfined|systempaths=unconfined',
  'shm-size': SIZE,
  'storage-opt': 'size=1g',
  sysctl: SYSCTL,
  tmpfs: '/t|/t:size=1m,exec',
  ulimit: ULIMIT,
  volume: '/a|vol:/a|/x:/b:ro,z|./x:/c|.:/d',
}
const SERVICE: Flags = {
  ...PROCESS,
  'endpoint-mode': 'vip|dnsrr',
  'limit-cpu reserve-cpu': CPUS,
  'limit-memory reserve-memory': SIZE,
  'limit-pids replicas max-concurrent replicas-max-per-node restart-max-attempts update-parallelism rollback-parallelism':
    '0|3',
  'no-resolve-image': BOOLEAN,
  'restart-condition': 'none|on-failure|any',
  'restart-delay restart-window stop-grace-period update-delay update-monitor rollback-delay rollback-monitor':
    DURATION,
  'update-failure-action rollback-failure-action': 'pause|continue',
  'update-max-failure-ratio rollback-max-failure-ratio': '0|.25',
  'update-order rollback-order': 'start-first|stop-first',
}
const FILE = 'one|two|src=one,target=/x,uid=1,gid=2,mode=0400|source=two,target=one'
/** `service update` has NAME-add and NAME-rm for these. */
const LISTS: Flags = {
  ...DNS,
  config: FILE,
  constraint: 'node.role==worker|node.labels.a != b',
  'container-label': PAIR,
  env: ENV,
  'generic-resource': 'gpu=1|gpu=2|ssd=3',
  group: 'staff|10',
  host: HOST,
  label: PAIR,
  mount: MOUNT,
  network: 'n2|n1|name=n3,alias=a,alias=b,driver-opt=a=b',
  'placement-pref': 'spread=node.labels.b|spread=node.labels.a',
  publish:
    '80|8080:80|8081:80|8080:81|8080:80/udp|70-71:90-91|published=82,target=80,mode=host|published=8080,target=80,mode=host|127.0.0.1:83:80|target=53,protocol=udp',
  secret: FILE,
  sysctl: SYSCTL,
  ulimit: ULIMIT,
}
const REMOVED: Flags = {
  ...LISTS,
  config: 'one|two',
  'container-label': 'a|b',
  env: 'A|B|C',
  'generic-resource': 'gpu|ssd',
  host: 'a|a:10.0.0.1|c|b:10.0.0.3',
  label: 'a|b',
  mount: '/a|/t',
  network: 'n1|n3',
  publish: '80|80/udp|8080:80|90-91|target=80,mode=host|target=53,protocol=udp',
  secret: 'one|two',
  sysctl: 'net.core.somaxconn|net.core.somaxconn=5',
  ulimit: 'nofile|core',
}
const SWARM: Flags = {
  autolock: BOOLEAN,
  'cert-expiry dispatcher-heartbeat': '2h|90m',
  'external-ca': 'protocol=cfssl,url=https://ca.test|protocol=CFSSL,url=https://ca.test,"profile=a,b"',
  'max-snapshots snapshot-interval': '0|3',
  'task-history-limit': '-1|0|3',
}
const JOIN: Flags = {
  'advertise-addr data-path-addr': 'eth0|10.0.0.1',
  'listen-addr': '10.0.0.1:2400',
  availability: 'active|drain',
}
const IMAGE = 'registry.test/app|registry.test/app:1 echo -n a'
const NETWORK: Flags = {
  'attachable config-only ingress internal ipv4 ipv6': BOOLEAN,
  'config-from driver ipam-driver scope': 'a|b',
  'ipam-opt label opt': PAIR,
}
const POOLS: Flags = {
  'aux-address': 'a=10.1.0.9|b=fd00::9',
  gateway: '10.1.0.1|fd00::1|fd00::1,10.1.0.1',
  'ip-range': '10.1.0.0/25|fd00::/80',
  subnet: '10.2.0.0/24|10.3.0.0/24,10.4.0.0/24',
}
const OTHERS: readonly (readonly [command: string, flags: Flags, args: string])[] = [
  ['container update', RESOURCES, 'c|c d'],
  ['network create', NETWORK, 'n'],
  ['network create --subnet=10.1.0.0/24 --subnet=fd00::/64', POOLS, 'n'],
  ['network connect', { ...ENDPOINT, alias: 'a|b,c', 'driver-opt': 'a=b|c=d,e=f', 'gw-priority': '-1|5' }, 'n c'],
  ['network disconnect', { force: BOOLEAN }, 'n c'],
  ['volume create', { driver: 'a', 'label opt': PAIR, name: 'w' }, 'v|'],
  ['volume rm', { force: BOOLEAN }, 'v|v w'],
  ['secret create', { label: PAIR, 'template-driver': 'golang' }, 's vars|--driver=vault s'],
  ['config create', { label: PAIR, 'template-driver': 'golang' }, 'c vars'],
  [
    'node update',
    { availability: 'active|pause', 'label-add': PAIR, 'label-rm': 'a|b|z', role: 'manager|worker' },
    'node',
  ],
  [
    'swarm init',
    {
      ...SWARM,
      ...JOIN,
      'data-path-port': '7789',
      'default-addr-pool': '10.1.0.0/16|10.2.0.0/16,10.3.0.0/16',
      'default-addr-pool-mask-length': '26',
      'force-new-cluster': BOOLEAN,
    },
    '',
  ],
  ['swarm join', { ...JOIN, token: 't' }, '10.0.0.2:2377'],
  ['swarm update', SWARM, ''],
  ['swarm join-token', { 'rotate quiet': BOOLEAN }, 'worker|manager'],
  ['swarm unlock-key', { 'rotate quiet': BOOLEAN }, ''],
  ['swarm leave', { force: BOOLEAN }, ''],
]

const pick = <T>(rng: Rng, from: readonly T[]): T => from[intBetween(rng, 0, from.length - 1)]!

/** Flags with more values are chosen more often, and may be repeated. */
function choose(rng: Rng, flags: Flags, most: number): string[] {
  const all = Object.entries(flags).flatMap(([names, values]) =>
    names.split(' ').flatMap((name) => values.split('|').map((value) => `--${name}=${value}`)),
  )
  return [...new Set(Array.from({ length: intBetween(rng, 1, most) }, () => pick(rng, all)))]
}

/** A service with two updates, a container, and two other commands. */
export function sequenceOf(seed: number): Invocation[] {
  const rng = seededRng(seed)
  const make = (command: string, flags: string[], args: string): Invocation => ({
    command,
    flags,
    args: pick(rng, args.split('|')),
  })
  // The updates change the lists that the service was created with.
  const names = [0, 1, 2].map(() => pick(rng, Object.keys(LISTS)))
  const lists = (from: Flags, suffix: string, most: number): string[] =>
    choose(rng, Object.fromEntries(names.map((name) => [name + suffix, from[name]!])), most)
  // A daemon refuses two mounts with one target, so no update starts from that.
  const initial = lists({ ...LISTS, mount: MOUNT.replace('target=/a,', 'target=/b,') }, '', 8)
  const create = { ...SERVICE, 'env-file': 'vars', mode: 'global|replicated-job|replicated-job|global-job' }
  const update = {
    ...SERVICE,
    args: `|a 'b c'|--x="a b"|--json={"a":1}`,
    force: BOOLEAN,
    image: 'registry.test/app:2|registry.test/arm',
  }
  return [
    make('service create -d --name=web', [...choose(rng, create, 14), ...initial], IMAGE),
    ...[0, 1].map(() => {
      const [add, rm] = [lists(LISTS, '-add', 3), lists(REMOVED, '-rm', 2)]
      return make('service update -d', [...choose(rng, update, 10), ...pick(rng, [add, rm, [...add, ...rm]])], 'web')
    }),
    make(
      pick(rng, ['container create', 'container create -a=stderr', 'container run -d']),
      choose(rng, CONTAINER, 24),
      IMAGE,
    ),
    ...[0, 1].map(() => pick(rng, OTHERS)).map(([command, flags, args]) => make(command, choose(rng, flags, 4), args)),
  ]
}
