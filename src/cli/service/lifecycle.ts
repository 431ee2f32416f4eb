import type { Api } from '../api.js'
import { type Cli, type Command, Exit, forEach } from '../command.js'
import type { TaskJson } from '../task-rows.js'
import { waitForConvergence } from './converge.js'
import { taskReference } from './explain.js'

const VERBS = {
  restart: 'Restart services or individual tasks',
  stop: 'Stop services or individual tasks, without changing the number of replicas',
  start: 'Start stopped services or tasks, or tasks that are no longer restarted',
} as const

const POLL_MS = 200
/** After this many checks in a row without a task that could still run, none is being created either. */
const MAX_TERMINAL_POLLS = 10

/** Registers `restart`, `stop` and `start`. */
export function registerServiceLifecycle(parent: Command, cli: Cli): void {
  for (const [verb, text] of Object.entries(VERBS)) {
    const command = parent.command(verb).description(text).argument('<service[.task]...>')
    if (verb !== 'stop') command.option('-d, --detach', 'do not wait until the tasks are running')
    command.action(async (references: string[], f: { detach?: boolean }) => {
      const api = await cli.api()
      const waits: (() => Promise<void>)[] = []
      await forEach(cli, references, async (reference) => {
        const { service, task } = taskReference(reference)
        const slotTasks = verb === 'stop' || task === '' ? [] : await tasksAt(api, service, task)
        const before = verb === 'restart' ? slotTasks : slotTasks.filter((t) => TERMINAL_STATES.has(t.Status.State))
        await api.post(`/shoal/services/${encodeURIComponent(service)}/${verb}`, { query: { task } })
        // Do not wait for the whole service to converge, since its other tasks may be stopped.
        waits.push(
          task === ''
            ? () => waitForConvergence(api, cli, service, false)
            : () => waitForReplacement(api, cli, reference, before),
        )
      })
      if (verb !== 'stop' && !f.detach) for (const wait of waits) await wait()
    })
  }
}

/** All tasks of a slot. `place` is the slot number, or for a global service a node's name or id. */
async function tasksAt(api: Api, service: string, place: string): Promise<readonly TaskJson[]> {
  const tasks = await api.get<TaskJson[]>('/tasks', { filters: { service: [service] } })
  if (tasks.some((t) => t.Slot)) return tasks.filter((t) => String(t.Slot) === place)
  const nodes = await api.get<{ ID: string; Description: { Hostname: string } }[]>('/nodes')
  const ids = nodes
    .filter((n) => n.ID === place || n.Description.Hostname.toLowerCase() === place.toLowerCase())
    .map((n) => n.ID)
  return tasks.filter((t) => ids.includes(t.NodeID ?? ''))
}

const TERMINAL_STATES = new Set(['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned'])

/** Waits until a task that is not among `before` runs in that place, or has completed. */
async function waitForReplacement(api: Api, cli: Cli, reference: string, before: readonly TaskJson[]): Promise<void> {
  const { service, task } = taskReference(reference)
  const old = new Set(before.map((t) => t.ID))
  let shown = ''
  for (let ended = 0; ; ) {
    const fresh = (await tasksAt(api, service, task)).filter((t) => !old.has(t.ID))
    if (fresh.some((t) => t.Status.State === 'running' && t.DesiredState === 'running'))
      return cli.out(`${reference} runs\n`)
    if (fresh.some((t) => t.Status.State === 'complete')) return cli.out(`${reference} is complete\n`)
    const error = fresh.find((t) => t.Status.Err)?.Status.Err ?? ''
    if (error !== '' && error !== shown) cli.err(`${reference}: ${error}\n`)
    shown = error
    ended = fresh.length > 0 && fresh.every((t) => TERMINAL_STATES.has(t.Status.State)) ? ended + 1 : 0
    if (ended >= MAX_TERMINAL_POLLS) throw new Exit(1, `${reference} is not running: ${error || 'its task has exited'}`)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}
