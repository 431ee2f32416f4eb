// The preflight check of `swarm create` and `node add`, with a real sshd, firewalls and 1:1 NAT. Each test continues
// with the hosts of the one before. cli/preflight.test.ts has more networks.
import test, { type ExecutionContext } from 'ava'
import { call } from '../../src/lab/index.js'
import { routerOf } from '../../src/lab/router.js'
import { requireProgram } from '../support/skip.js'
import { DataPathLab } from './data-path-lab.js'
import { type SshHost, SshLab } from './ssh-lab.js'
import { nodes, ok } from './support.js'

const NET = '10.101.1'
const M1 = `root@${NET}.11`
const M2 = `admin@${NET}.12`
const CLOUD = `root@${NET}.13`
const CREATE = 'swarm create --dependencies=false'
const ADD = 'node add --dependencies=false'
const REMOVE_FIREWALL = 'nft delete table inet test'

const lab = new DataPathLab('iprobe', NET)
let laptop: SshLab
let m1: SshHost
let m2: SshHost
let cloud: SshHost

test.before(async (t) => {
  t.timeout(300_000)
  requireProgram('nft')
  await lab.up('hosts:\n  m1: {}\n  m2: {}\n  cloud: { mapped-address: true }')
  laptop = new SshLab(lab.lab)
  m1 = await laptop.startSshd(lab.host('m1'))
  m2 = await laptop.startSshd(lab.host('m2'))
  cloud = await laptop.startSshd(lab.host('cloud'))
  await leave(cloud, m2, m1)
  // A second address, which is the same on both hosts, and at which neither reaches the other.
  for (const host of [m1, m2]) await host.exec('ip address add 10.101.2.5/32 dev eth0')
})
test.after.always(() => lab.close())

const leave = (...hosts: SshHost[]): Promise<unknown> =>
  Promise.all(hosts.map(({ host }) => call(host.socket, 'POST', '/swarm/leave?force=1')))
const addresses = async ({ host }: SshHost): Promise<string[]> => (await nodes(host)).map((n) => n.Status.Addr).sort()
const firewall = (hook: string, rules: string): string =>
  `nft 'table inet test { chain filter { type filter hook ${hook} priority 0; ${rules}; }; }'`

/** Runs `shoal` on the laptop, and returns its standard error. */
async function shoal(t: ExecutionContext, line: string, expectedStatus = 0): Promise<string> {
  t.timeout(300_000)
  const { status, stderr } = await laptop.shoal(...line.split(' '))
  t.is(status, expectedStatus, stderr)
  return stderr
}

test.serial('closed ports are refused before any change, with both hosts and the port', async (t) => {
  await m1.exec(firewall('input', 'udp dport 4789 drop'))
  await m2.exec(firewall('input', 'tcp dport 2377 reject'))
  t.deepEqual((await shoal(t, `${CREATE} ${M1} ${M2}`, 1)).trim().split('\n'), [
    `${M2} cannot reach ${M1} at ${NET}.11 on 4789/udp: remove the rule that drops it from the firewall of ${M1}`,
    `${M1} cannot reach ${M2} at ${NET}.12 on 2377/tcp: allow that in the firewalls of ${M2} and of its provider, and in the outbound rules of ${M1}`,
    'No host was changed.',
  ])
  t.is(await ok(m1.host, 'info', '-f', '{{.Swarm.LocalNodeState}}'), 'inactive')
  t.notRegex(await m2.exec('id admin'), /docker/)
  for (const host of [m1, m2]) await host.exec(REMOVE_FIREWALL)
})

test.serial('hosts with two addresses form a swarm, also if a host firewall drops UDP by default', async (t) => {
  await m2.exec(firewall('input', 'policy drop; ct state established accept; tcp dport { 22, 2377, 7946 } accept'))
  await m2.exec('ip link set eth0 mtu 1450')
  m2.program('restic', 'echo restic 0.12.1 compiled with go1.18')
  const plan = await shoal(t, `${CREATE} ${M1} ${M2}`)
  t.regex(plan, /^admin@.* [\d.]+12 +eth0 +1450 +add manager\nData path: vxlan, not encrypted, MTU 1450$/m)
  t.regex(plan, /^WARNING: admin@.*restic 0.12.1 is too old: install/m)
  t.notRegex(plan, /cannot reach|not tested/)
  t.deepEqual(await addresses(m1), [`${NET}.11`, `${NET}.12`])
  t.like(await call(m1.host.socket, 'GET', '/swarm'), { DataPathMTU: 1450 })
  for (const line of [`${ADD} --public-network ${CLOUD}`, `${CREATE} --public-network ${M1}`])
    t.regex(await shoal(t, line, 1), /data path is vxlan, which is not encrypted .* omit --public-network/)
  await shoal(t, `${ADD} --data-path vxlan --role manager ${M2}`)
  t.like(await call(m1.host.socket, 'GET', '/swarm'), { Spec: { Labels: { 'shoal.clear-text': 'true' } } })
  await m2.exec(REMOVE_FIREWALL)
})

test.serial("nodes test a new host's VXLAN port, and can send it nothing but the probe", async (t) => {
  await cloud.exec(firewall('input', 'udp dport 4789 drop'))
  t.regex(
    await shoal(t, `${ADD} ${CLOUD}`, 1),
    /^root@\S+, admin@\S+ cannot reach root@\S+ at 10.101.1.13 on 4789\/udp/,
  )
  await cloud.exec(REMOVE_FIREWALL)
  const send = (text: string, bytes: number, uid = 0): Promise<string> =>
    m1.exec(`perl -MIO::Socket::INET -e '$> = ${uid};
      my $socket = IO::Socket::INET->new(Proto => "udp", PeerAddr => "${NET}.12:4789");
      print $socket->send(pack "a${bytes}", "${text}") ? "sent" : "dropped"'`)
  t.is(await send('shoal-probe', 40), 'sent')
  t.is(await send('shoal-probe', 200), 'dropped')
  t.is(await send('shoal-probe', 40, 65534), 'dropped')
  t.is(await send('\\x08', 40), 'dropped', 'a VXLAN header')
  await leave(m1, m2)
})

test.serial('public addresses, which are given for each host, get WireGuard', async (t) => {
  t.timeout(300_000)
  await m1.exec('ip address add 2001:db8::1/64 dev eth0 nodad')
  await m2.exec('ip address add 2001:db8::2/64 dev eth0 nodad')
  const flags = `--data-path-mtu 1420 --advertise-addr ${M1}=2001:db8::1 --advertise-addr ${NET}.12=2001:db8::2`
  const create = `${CREATE} ${flags} ${M1} ${M2}`
  for (const host of [m1, m2]) await host.exec(firewall('input', 'udp dport 4790 drop'))
  t.regex(await shoal(t, create, 1), /cannot reach .* on 4790\/udp.*No host was changed/s)
  t.regex(await shoal(t, `${CREATE} --public-network ${M1} ${M2}`, 1), /on 4790\/udp.*No host was changed/s)
  t.regex(await shoal(t, `${CREATE} --public-network --data-path vxlan ${M1}`, 1), /omit --data-path vxlan/)
  for (const host of [m1, m2]) await host.exec(REMOVE_FIREWALL)
  const plan = await shoal(t, create)
  t.regex(plan, /^Data path: wireguard, encrypted, MTU 1420$/m)
  t.notRegex(plan, /cannot reach|not tested/)
  t.deepEqual(await addresses(m1), ['2001:db8::1', '2001:db8::2'])
  t.like(await call(m1.host.socket, 'GET', '/swarm'), { DataPath: 'wireguard', DataPathMTU: 1420 })
})

test.serial('node add refuses a host of another swarm', async (t) => {
  await shoal(t, `${CREATE} --name cloud --data-path wireguard ${CLOUD}`)
  const refusal = await shoal(t, `${ADD} ${M1}`, 1)
  t.regex(refusal, /^root@\S+ is in a swarm already, and not in that of cloud: .*\nNo host was changed/)
  await m1.exec(/"(.*)"/.exec(refusal)![1]!)
  await leave(m2)
})

test.serial('a first node behind 1:1 NAT gets its public address when a host in another network joins', async (t) => {
  t.deepEqual(await addresses(cloud), [cloud.host.privateAddress])
  const onRouter = (script: string): Promise<string> =>
    lab.lab.inNetns(routerOf(lab.lab.plan, cloud.host)!.netns, ['sh', '-c', script])
  await onRouter(firewall('forward', 'udp dport 4790 drop'))
  t.regex(await shoal(t, `${ADD} ${M1}`, 1), /^root@\S+11 cannot reach root@\S+13 at [\d.]+13 on 4790\/udp/)
  await onRouter(REMOVE_FIREWALL)

  await lab.makeImage('cloud', 'web')
  await lab.shoal('cloud', 'network', 'create', '--driver', 'overlay', 'app')
  await lab.serve('cloud', 'cloud', 'web')
  await lab.container('cloud')
  t.regex(await shoal(t, `${ADD} --role manager ${M1}`), /\(NAT\) +1500 +change address$/m)
  t.deepEqual(await addresses(cloud), [`${NET}.11`, `${NET}.13`])
  await lab.answers('m1', 'cloud', 'port', 120)
})
