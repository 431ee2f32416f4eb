import type { NodeJson } from '../../common/api/node.js'
import { printable } from '../../common/printable.js'
import { hasEnded, type Service, type Task } from '../../compose/stack/index.js'
import { type Cli, type Command, Exit, forEach } from '../command.js'
import { DOWN_NODE_TIMEOUT_MS, downText, hostnameOf, type Poller, pollerFor, Stopwatch } from '../polling.js'
import { changesOnly, waitForAll, waitForConvergence } from './converge.js'
import { taskReference } from './explain.js'
import { pollCondition } from './wait.js'

const VERBS = {
  restart: 'Restart services or individual tasks',
  stop: 'Stop services or individual tasks, without changing the number of replicas',
  start: 'Start stopped services or tasks, or tasks that are no longer restarted',
} as const

/** Registers `restart`, `stop` and `start`. */
export function registerServiceLifecycle(parent: Command, cli: Cli): void {
  for (const [verb, text] of Object.entries(VERBS)) {
    const command = parent.command(verb).description(text).argument('<service[.task]...>')
    if (verb !== 'stop') command.option('-d, --detach', 'do not wait until the tasks are running')
    command.action(async (references: string[], f: { detach?: boolean }) => {
      const api = await cli.api()
      const poller = pollerFor(api, cli)
      const isRestart = verb === 'restart'
      const waits: (() => Promise<void>)[] = []
      const failures: string[] = []
      await forEach(cli, references, async (reference) => {
        const { service, task } = taskReference(reference)
        const isWaiting = verb !== 'stop' && !f.detach
        const before = isWaiting ? await api.get<Task[]>('/tasks', { filters: { service: [service] } }) : []
        await api.post(`/shoal/services/${encodeURIComponent(service)}/${verb}`, { query: { task } })
        if (!isWaiting) return
        const isReplaced = (t: Task): boolean =>
          task === '' ? t.DesiredState === 'shutdown' : isRestart || hasEnded(t) || t.DesiredState === 'shutdown'
        const replaced = new Set(before.filter(isReplaced).map((t) => t.ID))
        // Do not wait for the whole service to converge, since its other tasks may be stopped.
        waits.push(
          task === ''
            ? () =>
                waitForConvergence(poller, cli, service, {
                  acceptsRollback: !isRestart,
                  startsRun: isRestart,
                  replaced,
                })
            : () => waitForReplacement(poller, cli, reference, replaced),
        )
      }).catch((e: Error) => failures.push(e.message))
      await waitForAll(waits, failures)
    })
  }
}

/** `place` is a slot number or, for a global service, a node's name or id. */
async function slotOf(poller: Poller, service: string, place: string): Promise<string> {
  const { Mode } = (await poller.get<Service>(`/services/${encodeURIComponent(service)}`)).Spec
  if (!Mode.Global && !Mode.GlobalJob) return String(Number(place))
  const nodes = await poller.get<NodeJson[]>('/nodes')
  return (nodes.find((n) => isNamed(n, place)) ?? nodes.find((n) => n.ID.startsWith(place)))?.ID ?? place
}

const isNamed = (node: NodeJson, name: string): boolean =>
  node.ID === name || hostnameOf(node).toLowerCase() === name.toLowerCase()

/** Waits until the slot has a new task that is stable, or has completed. */
export async function waitForReplacement(
  poller: Poller,
  cli: Pick<Cli, 'out'>,
  reference: string,
  replaced: ReadonlySet<string>,
): Promise<void> {
  const { service, task } = taskReference(reference)
  const notify = changesOnly(poller.notify)
  const absent = new Stopwatch()
  const target = { service, slot: await slotOf(poller, service, task), isReplaced: (t: Task) => replaced.has(t.ID) }
  for await (const { condition, error, activity, blockedMs } of pollCondition(poller, target)) {
    const { State, Reason, Desired } = condition
    if (State === 'available' && Desired > 0)
      return cli.out(`${reference} ${Reason === 'stable' ? 'runs' : 'is complete'}\n`)
    if (Reason === 'task_failed') throw new Exit(1, `${reference} is not running: ${printable(error)}`)
    if (error || activity) notify(`${reference}: ${printable(error || activity)}`)
    // A global service gets no task on a node that is down or drained.
    const absentMs = absent.elapsedMs(Desired === 0 ? 'absent' : '', poller.clock.monotonic())
    if (Math.max(blockedMs, absentMs) < DOWN_NODE_TIMEOUT_MS) continue
    const down = await poller.downNodes()
    if (down.length > 0 || Desired === 0)
      throw new Exit(
        1,
        `${reference} is not running: ${down.length > 0 ? downText(down) : 'no task was created'}; see shoal service explain ${service}`,
      )
  }
}
