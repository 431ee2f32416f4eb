import { AlertReceiver } from '#proto'
import { checkOutages, checkResolved } from '../../../integration/operations/alert-checks.js'
import type { Workload } from '../contract.js'
import { HEARTBEAT_URL, WEBHOOK_URL } from '../model/receiver.js'
import type { Simulation } from '../simulation.js'
import { STACK } from './application.js'
import { TASK_FAULTS } from './faults.js'
import { isExplained } from './recovery.js'
import { isBadImage } from './releases.js'

/** How long after its cause an alert may begin or end, in ms. Failed deliveries are repeated after a minute. */
const DELAY_MS = 180_000
/** These faults are no reason for an alert about a node or a service. */
const HARMLESS = ['election', 'killed command', 'clock jump', 'dead CA', 'full target']

function unresolved(sim: Simulation): string[] {
  return checkResolved(sim.receiver.notifications, sim.clock.now(), sim.problems()).map(
    (violation) => violation.message,
  )
}

const secondOf = (ms: number): number => Math.floor(ms / 1000)

/** When no manager has run. Only the heartbeat shows that, and only if it lasts long enough. */
class Unmanaged {
  readonly seconds = new Set<number>()

  constructor(sim: Simulation) {
    sim.clock.every(1000, () => {
      const second = secondOf(sim.clock.now())
      if ([...sim.raft.running].every(({ process }) => process.isFrozen)) this.seconds.add(second).add(second + 1)
    })
  }
}

/** The stacks of which a deployment has had an error. */
class FailedDeploys {
  readonly stacks = new Set<string>()

  constructor(sim: Simulation) {
    sim.onCommit(({ events }) => {
      for (const { kind, object } of events) if (kind === 'deployment' && object.error) this.stacks.add(object.stack)
    })
  }
}

/** A receiver with a webhook and a heartbeat. */
export const alerts: Workload = {
  setUp: (sim) =>
    sim.call(({ monitoring }) =>
      monitoring.alerts.add(
        AlertReceiver.create({ name: 'ops', webhookUrl: WEBHOOK_URL, heartbeatUrl: HEARTBEAT_URL }),
      ),
    ),
  actions: [],
  // A deploy can outlast its command.
  explains: (sim, { kind, subject }) => kind === 'deploy_failed' && sim.state(FailedDeploys).stacks.has(subject.name),
  checks: [
    {
      name: 'alert-resolved',
      async end(sim, fail) {
        for (let ms = 0; ms < DELAY_MS && unresolved(sim).length > 0; ms += 5000) await sim.clock.sleep(5000)
        unresolved(sim).forEach(fail)
      },
    },
    {
      name: 'outage-alert',
      start: (sim) => void sim.state(Unmanaged),
      end(sim, fail) {
        // An outage counts from when a manager runs again.
        const { seconds } = sim.state(Unmanaged)
        const writes = sim.observations.writes.map((w) =>
          seconds.has(secondOf(w.beganMs)) ? { ...w, isAcknowledged: true } : w,
        )
        for (const { message } of checkOutages({ ...sim.observations, writes }, sim.receiver, sim.clock.now()))
          fail(message)
      },
    },
    {
      name: 'alert-cause',
      start: (sim) => void sim.state(FailedDeploys),
      end(sim, fail) {
        const { faults, commands } = sim.observations
        for (const alert of sim.receiver.notifications) {
          if (alert.status !== 'firing' || isExplained(sim, alert)) continue
          const { type, name: subject } = alert.subject
          const mayCrash = sim.hadFault(0, TASK_FAULTS) || [...sim.images.keys()].some(isBadImage)
          if (alert.kind === 'crash_loop' && subject.startsWith(STACK) && !mayCrash)
            fail(`no task of ${subject} has crashed: ${alert.cause}`)
          const harmful = faults.filter(
            ({ name }) => !HARMLESS.includes(name) || (type !== 'node' && type !== 'service'),
          )
          const causes = type === 'node' ? harmful : [...harmful, ...commands]
          if (!causes.some((c) => c.beganMs < alert.atMs && c.endedMs > alert.atMs - DELAY_MS))
            fail(`${alert.id} has no cause: ${alert.cause}`)
        }
      },
    },
  ],
}
