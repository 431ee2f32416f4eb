import type { Rng } from '../../../src/common/index.js'
import { clock, type LabHost } from '../support.js'
import type { BackupAuditor } from './backup-auditor.js'
import type { Changes } from './changes.js'
import type { Declared, NodeJson, TaskJson } from './cluster-state.js'
import { pick, type Step } from './generator.js'
import type { Observations } from './observations.js'
import type { Operator } from './operator.js'
import type { Site } from './site.js'
import { inStack } from './stack.js'
import type { TargetMonitor } from './target-monitor.js'
import type { Timeline } from './timeline.js'

/** The parts of a run. */
export interface RunModules {
  readonly site: Site
  readonly declared: Declared
  readonly operator: Operator
  readonly auditor: BackupAuditor
  readonly monitor: TargetMonitor
  readonly observations: Observations
  readonly timeline: Timeline
  readonly changes: Changes
  /** The resources that steps have locked. */
  readonly locks: Set<string>
  readonly signal: AbortSignal
}

/** What an action or a fault works with. */
export interface StepContext extends RunModules {
  readonly step: Step
  readonly rng: Rng
  /** A step that is still waiting for a lock at this time is skipped. */
  readonly startDeadlineMs: number
}

/** The lock of a step that stops a host or its daemon. */
export const powerLock = (host: LabHost): string => `power of ${host.name}`

/** The lock of a step that removes a host. */
export const PLACEMENT = 'placement'

/** Runs `work` while no other step has one of the resources. "a" includes "a/1" and "a/2". */
export async function withLocks(
  ctx: StepContext,
  resources: readonly string[],
  work: () => Promise<void>,
): Promise<void> {
  const { locks, timeline, step, signal } = ctx
  const includes = (a: string, b: string): boolean => `${b}/`.startsWith(`${a}/`)
  while (resources.some((wanted) => [...locks].some((held) => includes(held, wanted) || includes(wanted, held)))) {
    if (Date.now() > ctx.startDeadlineMs) return timeline.add(`${step.name}: skipped`)
    await clock.sleep(500, signal)
  }
  for (const resource of resources) locks.add(resource)
  try {
    await work()
  } finally {
    for (const resource of resources) locks.delete(resource)
  }
}

/** Records that a command has exited with 0, but has not had its effect. */
export function expectEffect({ observations, step }: StepContext, hasEffect: boolean, otherwise: string): void {
  if (hasEffect) return
  const message = `${step.name} has succeeded, but ${otherwise}`
  observations.violations.push({ check: 'command-effect', atMs: Date.now(), message })
}

/** The host that the step is about; any host if the managers do not say at once which one it is. */
export async function victimOf({ site, operator, step, rng }: StepContext): Promise<LabHost> {
  const { hosts } = site.lab.plan
  const any = pick(rng, hosts)
  if (step.victim === 'any') return any
  const get = async <T>(path: string): Promise<T[]> => (await operator.tryGet<T[]>(path, { timeoutMs: 2000 })) ?? []
  const nodes = await get<NodeJson>('/nodes')
  const tasks = step.victim === 'leader' ? [] : await get<TaskJson>(tasksPath(inStack(step.victim)))
  const node = nodes.find(({ ID, ManagerStatus }) =>
    step.victim === 'leader'
      ? ManagerStatus?.Leader
      : tasks.some((t) => t.NodeID === ID && t.DesiredState === 'running'),
  )
  return hosts.find((host) => host.name === node?.Description.Hostname) ?? any
}

export const tasksPath = (service: string): string =>
  `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: [service] }))}`

/** Starts a daemon or a host again until that succeeds, as a service manager does. */
export function startAgain({ operator, timeline }: StepContext, start: () => Promise<void>): Promise<void> {
  return operator.until(() =>
    start().then(
      () => true,
      (e: Error) => {
        timeline.add(`  ${e.message}`)
        return false
      },
    ),
  )
}
