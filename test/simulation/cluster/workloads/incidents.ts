// A chat receiver that may refuse messages, silences, and what a lost host has to look like.
import { AlertFormat, AlertReceiver, AlertSilenceRequest, Placement } from '#proto'
import { isKind } from '../../../../src/common/index.js'
import { incidentsOf } from '../../../../src/manager/problems/index.js'
import { pick } from '../../../integration/operations/generator.js'
import type { Fault } from '../../../integration/operations/observations.js'
import { createService, expectEffect, removeService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'

const CHAT_URL = 'https://receiver.test/chat'
/** The prefix of the services that are created to cause an alert. */
const UNSCHEDULABLE = 'unschedulable'
/** A lost host is announced within this time, in ms. */
const ANNOUNCED_MS = 75_000
/** What a step has caused is over after this long, in ms. */
const SETTLED_MS = 180_000

/** The texts that the chat has accepted since that time. */
export const chatMessages = (sim: Simulation, sinceMs = 0): string[] =>
  sim.receiver.requests.flatMap(({ url, body, atMs }) =>
    url === CHAT_URL && atMs >= sinceMs ? JSON.parse(body!).text : [],
  )

const untilAnnounced = (sim: Simulation, name: string): Promise<void> =>
  sim.until(`the chat is told about ${name}`, () => chatMessages(sim).some((text) => text.includes(`service ${name}:`)))

async function withUnschedulableService(sim: Simulation, use: (name: string) => Promise<void>): Promise<void> {
  const name = `${UNSCHEDULABLE}${sim.next(UNSCHEDULABLE)}`
  try {
    await createService(sim, name, { task: { placement: Placement.create({ constraints: ['node.labels.none==1'] }) } })
    await use(name)
  } finally {
    await sim
      .retry(() => removeService(sim, name))
      .catch((e: unknown) => {
        if (!isKind(e, 'notFound')) throw e
      })
  }
}

/** The problem is announced after the silence, and not before. */
function silence(context: StepContext): Promise<void> {
  const { sim } = context
  const [beganMs, durationMs] = [sim.clock.now(), 90_000]
  return withUnschedulableService(sim, async (name) => {
    await sim.call(({ monitoring }) =>
      monitoring.alerts.silence(AlertSilenceRequest.create({ durationMs, services: [name] })),
    )
    const isInTime = sim.clock.now() - beganMs < 20_000
    await untilAnnounced(sim, name)
    if (isInTime && !sim.hadFault(0, ['clock jump']))
      expectEffect(context, sim.clock.now() >= beganMs + durationMs, `${name} was announced during it`)
  })
}

/** The chat never accepts one service's alert. That of the next service has to arrive. */
const refuseAlert = ({ sim, rng }: StepContext): Promise<void> =>
  withUnschedulableService(sim, async (name) => {
    sim.receiver.refusals.push({
      url: CHAT_URL,
      text: `service ${name}:`,
      status: pick(rng, [400, 403, 406, 413, 500]),
    })
    await sim.clock.sleep(10_000)
    await withUnschedulableService(sim, (next) => untilAnnounced(sim, next))
  })

/** The power-off in progress, if nothing else has happened during it or shortly before. */
function onlyFault({ observations: { faults, commands } }: Simulation): Fault | undefined {
  const fault = faults.find(({ name, endedMs }) => name === 'power-off' && endedMs === Infinity)
  const isAlone = [...faults, ...commands].every(
    (step) => step === fault || step.endedMs < (fault?.beganMs ?? 0) - SETTLED_MS,
  )
  return isAlone ? fault : undefined
}

export const incidents: Workload = {
  setUp: (sim) =>
    sim.call(({ monitoring }) =>
      monitoring.alerts.add(
        AlertReceiver.create({ name: 'chat', webhookUrl: CHAT_URL, format: AlertFormat.ALERT_SLACK }),
      ),
    ),
  actions: [
    { name: 'silence', run: silence },
    { name: 'refuse alert', run: refuseAlert },
  ],
  checks: [
    {
      name: 'one-incident',
      start: (sim, fail) =>
        sim.clock.every(5000, () => {
          const fault = onlyFault(sim)
          if (!fault || sim.clock.now() < fault.beganMs + ANNOUNCED_MS) return
          const all = incidentsOf(sim.problems())
          if (all.length !== 1) fail(`a lost host is ${all.length} incidents: ${all.map((i) => i.summary).join(' | ')}`)
          // Later messages may only say that the outage is over, or that it needs an operator.
          const messages = chatMessages(sim, fault.beganMs).filter(
            (text, i) => i === 0 || !/^(Outage over|Action needed):/m.test(text),
          )
          if (messages.length !== 1 || !messages[0]!.startsWith('[FIRING:1]'))
            fail(`a lost host has sent these messages: ${JSON.stringify(messages)}`)
        }),
    },
  ],
  explains: (sim, { kind, subject }) =>
    subject.name.startsWith(UNSCHEDULABLE) || (kind === 'alert_delivery_failed' && sim.receiver.refusals.length > 0),
}
