import test from 'ava'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { createDnsSecret, enableGateway, WILDCARD } from './workloads/gateway.js'

const OPTIONS = { hosts: ['m1', 'm2', 'm3'], workloads: [] }
const wildcard = (sim: Simulation) => sim.view().get('domain', WILDCARD)

// After the order is stored: before the record exists, while it propagates, during validation, and after finalization.
for (const delayMs of [0, 1500, 3500, 6000])
  for (const fault of ['power failure', 'election'])
    test.serial(`${fault} ${delayMs} ms into a DNS-01 order: one certificate is issued, without a backoff`, (t) =>
      simulate(OPTIONS, async (sim) => {
        await createDnsSecret(sim)
        await enableGateway(sim)
        await sim.until('the order is stored', () => wildcard(sim)?.order, 60_000)
        await sim.clock.sleep(delayMs)
        t.is(wildcard(sim)?.certificate, null)
        await (fault === 'election' ? runStep(sim, { name: 'election' }) : sim.leader()!.powerOff(30_000))
        await sim.until('the wildcard has a certificate', () => wildcard(sim)?.certificate, 60_000)
        t.is(sim.ca.issued, 1)
      }),
    )

test.serial('a follower without lego is refused at first, and is a problem later', (t) =>
  simulate(OPTIONS, async (sim) => {
    const reported = (): string[] => sim.problems().flatMap((p) => (p.kind === 'lego_unusable' ? p.subject.name : []))
    await createDnsSecret(sim)
    sim.ca.withoutLego.add('m2').add('m3')
    await t.throwsAsync(enableGateway(sim), { message: /on m2, m3: lego is not installed.*apt install lego/ })
    t.is(sim.view().cluster()?.gateway, null)
    sim.ca.withoutLego.clear()
    await enableGateway(sim)
    sim.ca.withoutLego.add('m3')
    await sim.clock.sleep(90_000)
    t.deepEqual(reported(), ['m3'])
    sim.ca.withoutLego.clear()
    await sim.clock.sleep(90_000)
    t.deepEqual(reported(), [])
  }),
)
