// A swarm with the WireGuard data path, with one worker behind NAT and one behind a mapped address. Restarts, backups
// and failures are in data-path.soak.ts.
import test from 'ava'
import { netnsPath } from '../../src/lab/kernel.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { requireProgram } from '../support/skip.js'
import { type Capture, DataPathLab, PAYLOAD } from './data-path-lab.js'
import { until } from './support.js'

const lab = new DataPathLab('datapath', '10.97.14')
const HOSTS = ['m1', 'cloud', 'pc']
const MANAGER = '10.97.14.11:2377'
let capture: Capture | undefined

test.before(async (t) => {
  t.timeout(600_000)
  requireProgram('haproxy')
  await lab.up(`data-path: wireguard
data-path-mtu: 1400
hosts:
  m1: {}
  cloud: { mapped-address: true }
  pc: { site: office }
sites:
  office: { nat: true }
links:
  - { between: [office, cloud], mtu: 1400 }`)
  capture = await lab.capture()
  await Promise.all([
    lab.makeImage('pc', 'for-m1').then(() => lab.makeImage('pc', 'for-cloud')),
    lab.makeImage('cloud', 'for-pc'),
    lab.shoal('m1', 'network', 'create', '--driver', 'overlay', 'app'),
    lab.shoal('m1', 'gateway', 'enable', '--constraint', 'node.platform.os==linux'),
  ])
  const domain = (host: string): string[] => ['--domain', `${host}.test`, '--label', 'shoal.domain.tls=none']
  await Promise.all(HOSTS.map((host) => lab.serve('m1', host, `for-${host}`, ...domain(host))))
})
test.after.always(async () => {
  await capture?.stop()
  await lab.close()
})

test.serial('images get from the worker behind NAT to the other nodes, and to it', async (t) => {
  t.deepEqual(await Promise.all(HOSTS.map((host) => lab.inTask(host, 'cat', '/origin'))), [
    `${PAYLOAD} from pc for-m1`,
    `${PAYLOAD} from pc for-cloud`,
    `${PAYLOAD} from cloud for-pc`,
  ])
})

test.serial('published ports, domains and service names work between all nodes, in both directions', async (t) => {
  for (const by of ['port', 'domain', 'name'] as const) t.is(await lab.connects(HOSTS, by), 6)
})

test.serial("containers have the cluster's MTU less 110 bytes, and such packets pass a path of that MTU", async (t) => {
  const mtus = (await lab.inTask('pc', 'sh', '-c', 'cat /sys/class/net/eth*/mtu')).split('\n')
  t.deepEqual(mtus.sort(), ['1290', '1290', '1290', '1500'], 'three overlay networks, and the bridge to the outside')
  t.regex(
    await lab.inTask('pc', 'ping', '-c1', '-W30', '-s', String(1290 - 28), 'tasks.on-cloud'),
    /1 packets received/,
  )
})

test.serial('info and node inspect show the data path', async (t) => {
  t.regex(await lab.shoal('m1', 'info'), /^ {2}WireGuard Port: 4790\/udp/m)
  t.regex(await lab.shoal('pc', 'info'), /^ {2}Data Path: wireguard\n {2}Data Path MTU: 1400\n {2}Behind NAT: true$/m)
  t.regex(
    await lab.shoal('m1', 'node', 'inspect', '--pretty', 'pc'),
    /^Data Path:\n Mode:\s+wireguard\n MTU:\s+1400\n Address:\s+192.168.1.13\n Behind NAT:\s+Yes$/m,
  )
  t.regex(await lab.refusal('m1', 'node', 'promote', 'pc'), /node pc is behind NAT and cannot be a manager/)
})

test.serial(
  "after the NAT's address has changed, traffic continues, and a volume moves in both directions",
  async (t) => {
    await lab.shoal(
      'pc',
      'run',
      '--rm',
      '--network',
      'none',
      '-v',
      'data:/data',
      'base',
      'sh',
      '-c',
      `echo ${PAYLOAD} >/data/file`,
    )
    t.is(await lab.ok('change-address', 'office'), 'the outside address of office is 10.97.14.212 now')
    // Any packet from behind the NAT tells a peer the new address. The soak waits for a keepalive instead.
    t.is(await lab.connects(HOSTS, 'port'), 6)
    t.regex(await lab.on('cloud', 'wg', 'show', 'all', 'endpoints'), /\t10\.97\.14\.212:\d+$/m)
    await until('the managers know the volume and the new address', 120, async () => {
      const address = await lab.shoal('m1', 'node', 'inspect', '-f', '{{.Status.Addr}}', 'pc')
      return address === '10.97.14.212' && (await lab.shoal('m1', 'volume', 'move', '--dry-run', 'data', 'cloud'))
    })
    for (const host of ['cloud', 'pc']) {
      t.regex(await lab.shoal('m1', 'volume', 'move', 'data', host), /moved and verified/)
      const read = ['run', '--rm', '--network', 'none', '-v', 'data:/data', 'base', 'cat', '/data/file']
      t.is(await lab.shoal(host, ...read), PAYLOAD)
    }
  },
)

test.serial('between the hosts there was only WireGuard and TLS, and no connection to the NAT', async (t) => {
  await capture!.stop()
  t.false(capture!.hasPayload())
  t.true((await capture!.packets('udp portrange 4790-4791')).length > 100)
  // The switch is the name server, and refuses queries.
  const expected = 'udp portrange 4790-4791 or tcp port 2377 or tcp port 7946 or host 10.97.14.254'
  // A host refuses the keepalives for a tunnel that it has not created yet.
  t.deepEqual(await capture!.packets(`ip and not (${expected} or igmp or icmp[icmptype] == icmp-unreach)`), [])
  t.deepEqual(await capture!.packets('tcp[tcpflags] == tcp-syn and dst net 10.97.14.208/28'), [])
})

test.serial('a host that leaves has no tunnels left, and cannot join as a manager from behind NAT', async (t) => {
  await Promise.all(['pc', 'cloud'].map((host) => lab.shoal(host, 'swarm', 'leave')))
  t.is(
    await lab.on(
      'pc',
      'sh',
      '-c',
      'ip -o link show type tun; ip -o link show type wireguard; ip route show root 198.18.0.0/15',
    ),
    '',
  )
  const token = await lab.shoal('m1', 'swarm', 'join-token', '-q', 'manager')
  t.regex(
    await lab.refusal('pc', 'swarm', 'join', '--behind-nat', '--token', token, MANAGER),
    /a manager cannot be behind NAT/,
  )
})

test.serial('a join through a closed WireGuard port fails, names the port, and leaves nothing', async (t) => {
  const token = await lab.shoal('m1', 'swarm', 'join-token', '-q', 'manager')
  const nodes = (): Promise<string> => lab.shoal('m1', 'node', 'ls', '--quiet')
  const before = await nodes()
  const rules = 'type filter hook prerouting priority -500;\nudp dport 4790 drop'
  await loadNetNative().netNft(netnsPath(lab.host('m1').netns), `table inet blocked {\nchain c {\n${rules}\n}\n}`)
  t.regex(
    await lab.refusal('cloud', 'swarm', 'join', '--advertise-addr', '10.97.14.12', '--token', token, MANAGER),
    /no WireGuard handshake with the manager at 10.97.14.11, .* Open 4790\/udp between all hosts/,
  )
  t.is(await nodes(), before)
  t.is(await lab.shoal('cloud', 'info', '-f', '{{.Swarm.LocalNodeState}}'), 'inactive')
  t.notRegex(await lab.on('cloud', 'ip', '-br', 'link'), /wg/)
})

test.serial('a public address gets WireGuard; on a private one, the same capture has the payload', async (t) => {
  await lab.shoal('m1', 'swarm', 'leave', '--force')
  const init = (host: string, ...flags: string[]): Promise<string> => lab.shoal(host, 'swarm', 'init', ...flags)
  t.regex(
    await init(
      'pc',
      '--advertise-addr',
      '192.168.1.13',
      '--data-path-addr',
      '203.0.113.11',
      '--data-path-port',
      '5000',
    ),
    /is encrypted with WireGuard. Open 5001\/udp between all hosts, instead of 5000\/udp.$/,
  )
  t.notRegex(await init('m1', '--advertise-addr', '10.97.14.11', '--data-path-addr', '10.97.14.11'), /WireGuard/)
  const token = await lab.shoal('m1', 'swarm', 'join-token', '-q', 'worker')
  t.regex(
    await lab.refusal('cloud', 'swarm', 'join', '--behind-nat', '--token', token, MANAGER),
    /--behind-nat needs a swarm that was created with --data-path wireguard/,
  )
  await lab.shoal('cloud', 'swarm', 'join', '--advertise-addr', '10.97.14.12', '--token', token, MANAGER)
  await lab.shoal('m1', 'network', 'create', '--driver', 'overlay', 'app')
  await Promise.all(['m1', 'cloud'].map((host) => lab.serve('m1', host, `for-${host}`)))
  capture = await lab.capture()
  t.is(await lab.connects(['m1', 'cloud'], 'port'), 2)
  await until('the capture has the payload', 60, async () => capture!.hasPayload())
})
