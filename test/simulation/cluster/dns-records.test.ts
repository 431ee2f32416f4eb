// Domains whose DNS records lead to no gateway: the checks of `node demote` and `node rm`, and the problem.
import test, { type ExecutionContext } from 'ava'
import { rebuildSwarm } from './copies/lost-state.js'
import { Checkout } from './operator/checkout.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { chatMessages, incidents } from './workloads/incidents.js'

const MINUTE = 60_000
const APP = 'registry.test/shop:1'
const NAME = 'shop.internal'
const CDN = '203.0.113.50'

interface Site {
  readonly sim: Simulation
  readonly shop: Checkout
  /** Sets the domain's records to these hosts or addresses. */
  readonly point: (...targets: string[]) => void
  /** Returns the cause and the remedy of the domain's problem after the next lookup, or "". */
  readonly problem: () => Promise<string>
}

function scenario(title: string, hosts: string, script: (t: ExecutionContext, site: Site) => Promise<void>): void {
  test.serial(title, (t) =>
    simulate({ hosts: hosts.split(' '), workloads: [{ ...incidents, checks: [] }] }, async (sim) => {
      sim.registry.publish(APP, { files: {} })
      const web = { image: APP, restart: 'always', deploy: { labels: { 'shoal.domain': `${NAME}:80` } } }
      const shop = new Checkout(sim, 'shop', { 'compose.yaml': JSON.stringify({ services: { web } }) })
      await shop.succeed('gateway enable')
      await shop.succeed('deploy')
      await script(t, {
        sim,
        shop,
        point: (...targets) =>
          void sim.ca.records.set(
            NAME,
            targets.map((name) => sim.host(name)?.address ?? name),
          ),
        async problem() {
          await sim.clock.sleep(MINUTE + 10_000)
          const found = sim.problems().find(({ kind }) => kind === 'domain_dns_stale')
          return found ? `${found.cause}; ${found.remedy}` : ''
        },
      })
    }),
  )
}

scenario(
  "the demotion of a domain's last gateway needs --force, and is then alerted",
  'm1 m2 m3',
  async (t, { sim, shop, point, problem }) => {
    point('m2', 'm3')
    t.regex(
      (await shop.run('node demote m2 m3')).stderr,
      /without m2 and m3, DNS leads to no gateway for shop.internal: .*\(m1\); /,
    )
    t.regex(await shop.succeed('node inspect --format {{.Spec.Role}} m2'), /manager/)
    point('m3')
    for (const line of ['node demote m3', 'node update --role worker m3'])
      t.regex((await shop.run(line)).stderr, /no gateway for shop.internal: .*or add --force/)
    t.is(await problem(), '')
    t.regex(await shop.succeed('node demote --force m3'), /WARNING: without m3/)
    t.regex(await problem(), /^resolves only to \S+ \(m3\), where no gateway runs any more; point .*\(m1\), \S+ \(m2\)/)
    t.regex(chatMessages(sim).join(), /shop.internal/)

    await shop.succeed('node rm --force m3')
    sim.ca.records.set(NAME, null)
    sim.raft.elect(sim.raft.leader!)
    t.regex(await problem(), /\(m3\)/, 'it outlasts the node, a failed lookup and an election')
    point('m1')
    t.is(await problem(), '')
    point('m3')
    t.regex(await problem(), /\(m3\)/, 'a record that is set to a former gateway counts too')
  },
)

scenario(
  'a gateway that is down is no substitute, and its removal needs --force',
  'm1 w1 w2',
  async (t, { sim, shop, point, problem }) => {
    for (const name of ['m1', 'w1', 'w2']) await shop.succeed(`node update --label-add edge=true ${name}`)
    await shop.succeed('gateway enable --constraint node.labels.edge==true')
    point('w1', 'w2')
    sim.host('w1')!.disconnect()
    t.is(await problem(), '')
    t.regex((await shop.run('node rm w2')).stderr, /no gateway for shop.internal/)
    point('w1')
    t.regex((await shop.run('node rm w1')).stderr, /no gateway for shop.internal/)
    point('w1', 'w2')
    await shop.succeed('node rm w1')
    t.is(await problem(), '')
  },
)

scenario(
  'a CDN, a load balancer or a name that never led to a gateway is no problem',
  'm1 m2 m3',
  async (t, { sim, shop, point, problem }) => {
    point(CDN)
    sim.ca.proxies.set(CDN, 'm3')
    t.is(await problem(), '')
    await shop.succeed('node demote m3')
    t.is(await problem(), '')
    point('m3')
    t.is(await problem(), '', 'it has never led to a gateway')
    point('m1')
    t.is(await problem(), '')
    for (const targets of [[CDN], [CDN, 'm3'], []]) {
      point(...targets)
      t.is(await problem(), '', targets.join())
    }
    sim.ca.proxies.set(sim.host('m3')!.address, 'm1')
    point('m3')
    t.is(await problem(), '', 'the former gateway forwards to a present one')
    t.notRegex(chatMessages(sim).join(), /resolves only/)
  },
)

scenario(
  'the public address of a gateway counts, and a rebuild on a host without it is reported',
  'm1',
  async (t, { sim, shop, point, problem }) => {
    const host = sim.host('m1')!
    host.describe({ interfaceAddresses: ['203.0.113.7'] })
    point('203.0.113.7')
    t.is(await problem(), '')
    await rebuildSwarm(host, { hostname: 'new1' })
    t.regex(await problem(), /^resolves only to 203.0.113.7 \(m1\).*\(new1\)/)
    point('m1')
    t.is(await problem(), '', "the new node has the old one's other address")
    await shop.succeed('node rm --force m1')
  },
)
