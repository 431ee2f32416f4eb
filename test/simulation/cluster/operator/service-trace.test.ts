// `shoal service trace`. test/overlay/doctor.test.ts has the real probes.
import test from 'ava'
import type { ServiceTraceJson } from '../../../../src/common/api/service-trace.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { Checkout } from './checkout.js'
import type { CommandOptions } from './contract.js'

const APP = 'registry.test/app:1'
const hosts = ['m1', 'm2', 'm3', 'w1']

async function setUp(sim: Simulation, services: Readonly<Record<string, string>>) {
  sim.registry.publish(APP, {})
  const shell = new Checkout(sim, 'shop', { 'compose.yaml': JSON.stringify({ services: { web: { image: APP } } }) })
  for (const name of ['front', 'back']) await shell.succeed(`network create -d overlay ${name}`)
  for (const [name, flags] of Object.entries(services))
    await shell.succeed(`service create -d --name ${name} ${flags} ${APP}`)
  await sim.clock.sleep(10_000)
  /** The status and all output. */
  const trace = async (line: string, options?: Partial<CommandOptions>): Promise<string> => {
    const { status, stdout, stderr } = await shell.run(`service trace ${line}`, options)
    return `${status} ${stdout}${stderr}`
  }
  return { shell, trace }
}

test.serial('a name is followed on each network, by virtual IP or dnsrr', (t) =>
  simulate({ hosts }, async (sim) => {
    const { shell, trace } = await setUp(sim, {
      web: '--mode global --network front --network back -p 80:80',
      db: '--network back --endpoint-mode dnsrr --constraint node.hostname==w1',
    })
    const { Networks, Problems } = JSON.parse(
      await shell.succeed('service trace web --format json'),
    ) as ServiceTraceJson
    t.deepEqual([Networks.map((n) => n.Name), Problems], [['front', 'back', 'ingress'], []])
    for (const { Name, VNIs, Tasks } of Networks) {
      t.deepEqual(VNIs, sim.view().byName('network', Name)!.vnis)
      t.like(
        Tasks,
        hosts.map((Node) => ({ Name: `web.${Node}`, Node, VNI: VNIs[0], Probe: 'ok' })),
      )
    }
    const text = await trace('web --network back --node w1')
    t.regex(
      text,
      /^0 Network: +back \(VNI \d+\)\nFrom: +db\.1 \(.*\) on w1\nDNS: +web -> (\S+)\n.*\nVirtual IP: +\1 -> /,
    )
    t.regex(text, /\nweb\.w1 +running +10\.\S+ +\d+ +w1 +local +ok\n$/)
    t.regex(
      await trace('db'),
      /^0 [\s\S]*DNS: +db -> (\S+)\n.*\nVirtual IP: +none \(dnsrr\)\n.*\ndb\.1 +running +\1 .* ok\n$/,
    )
    t.regex(await trace('db --network front'), /^1 .*not attached to an overlay network front: use back/)
    t.regex(await trace('db --node absent'), /^1 .*node absent not found/)
    t.regex(await trace('absent'), /^1 .*service absent not found/)
  }),
)

test.serial('it fails without a network, a task or a container to send from', (t) =>
  simulate({ hosts }, async (sim) => {
    const { trace } = await setUp(sim, {
      alone: '--replicas 1',
      none: '--network front --replicas 0',
      stuck: '--network back --constraint node.hostname==absent',
      db: '--network back --constraint node.hostname==w1',
    })
    t.regex(await trace('alone'), /^1 Problems:\n {2}service alone is attached to no overlay network.*--network-add/)
    t.regex(
      await trace('none'),
      /^1 [\s\S]*From: +-\nVirtual IP: +10\.\S+\n[\s\S]*has no running task[\s\S]*no node has a running/,
    )
    t.regex(
      await trace('stuck'),
      /^1 [\s\S]*stuck\.1 +pending .* skipped\n\nProblems:\n {2}not running: stuck\.1; [^\n]*\n$/,
    )
    t.regex(await trace('db'), /^0 [\s\S]*From: +db\.1 .* on w1/)
    t.regex(
      await trace('db --node m1'),
      /^1 [\s\S]* skipped\n[\s\S]*node m1 has no running container.*use --node with w1/,
    )
  }),
)

test.serial('a task behind a partition fails its probe, also without a quorum', (t) =>
  simulate({ hosts }, async (sim) => {
    const { trace } = await setUp(sim, { web: '--mode global --network front' })
    sim.host('w1')!.disconnect()
    t.regex(
      await trace('web'),
      /^1 [\s\S]*web\.m3 .* ok\nweb\.w1 .* failed\n\nProblems:\n.*no reply from web\.w1 on w1/,
    )
    t.regex(await trace('web --node w1'), /^1 [\s\S]*cannot send from node w1: /)
    sim.host('w1')!.reconnect()
    await sim.clock.sleep(60_000)
    t.regex(await trace('web'), /^0 /)
    for (const name of ['m2', 'm3']) sim.host(name)!.disconnect()
    await sim.clock.sleep(20_000)
    t.regex(await trace('web'), /^1 [\s\S]*web\.w1 .* ok\n\nNote: this manager has no leader[\s\S]*on m2[\s\S]*on m3/)
    for (const host of sim.hosts) host.reconnect()
  }),
)

test.serial("a project's service is traced by its aliases, and from no container that the user may not see", (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const { shell, trace } = await setUp(sim, {})
    for (const line of [
      'deploy',
      `service create -d --name other --mode global --network shop_default ${APP}`,
      'access enable --ssh-only',
      'user create bob --role viewer --stack shop',
    ])
      await shell.succeed(line)
    await sim.clock.sleep(10_000)
    const user = { user: 'bob' }
    t.regex(
      await trace('shop_web', user),
      /^0 [\s\S]*From: +shop_web\.1 .*\nDNS: +shop_web -> (\S+)\n.*\nDNS: +web -> \1\n/,
    )
    t.regex(await trace('shop_web'), /^0 .*\nFrom: +other\./, 'a client comes before the only task')
    t.regex(await trace('other', user), /^1 .*does not belong to the stacks of user bob/)
    const elsewhere = sim.hosts.find((host) => !host.running().includes(sim.containers('shop_web')[0]!))!.name
    t.regex(await trace(`shop_web --node ${elsewhere}`), /^0 [\s\S]*From: +other\..*\nDNS: +shop_web .*\nDNS: +tasks\./)
    t.regex(await trace(`shop_web --node ${elsewhere}`, user), /^1 [\s\S]*has no running container/)
  }),
)
