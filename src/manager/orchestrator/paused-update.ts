// While an update is paused, its version is known to fail. So tasks of the old version are replaced by that version.
import { type Service, ServiceSpec, type Task, UpdateState } from '#proto'
import { resolveNetwork } from '../ipam/networks.js'
import { isPaused, isRunning, isStable, isWanted, networksOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { endedWithoutShutdown } from './restart-history.js'

/** Whether a resumed update replaces the task: it is from before, and is not running stably. */
export const needsRetry = (task: Task, { updateStatus, specVersion }: Service): boolean =>
  updateStatus?.isRetry === true &&
  task.specVersion?.index !== specVersion?.index &&
  !(isRunning(task) && isStable(task))

/** The newest task of an empty slot that is of the old version, or that ran until it was stopped. */
export const lastWorkingTask = (slot: readonly Task[], isOld: (task: Task) => boolean): Task | undefined =>
  slot.findLast((task) => isOld(task) || (task.status?.container != null && !endedWithoutShutdown(task)))

type DependencyView = Pick<ReadView, 'get' | 'byName' | 'list'>

/** The secrets, configs and networks of a specification that have been removed: "secret key". */
export function missingDependencies(spec: ServiceSpec | null, view: DependencyView): string[] {
  const { secrets = [], configs = [] } = spec?.task?.container ?? {}
  const isGone = (target: string): boolean => resolveNetwork(target, view)?.pendingDelete ?? true
  return [
    ...secrets.filter((s) => view.get('secret', s.secretId) === null).map((s) => `secret ${s.secretName}`),
    ...configs.filter((c) => view.get('config', c.configId) === null).map((c) => `config ${c.configName}`),
    ...networksOf(spec).flatMap(({ target }) => (isGone(target) ? `network ${target}` : [])),
  ]
}

/** Whether the task's secrets, configs and networks still exist. They may have been removed before the update paused. */
export const hasDependencies = (task: Task, view: DependencyView): boolean =>
  missingDependencies(specOf(task), view).length === 0

const specOf = (task: Task): ServiceSpec => ServiceSpec.create({ task: task.spec })

/** A service whose update is paused, and whose old tasks or rollback need what `uses` looks for; null if there is none. */
export function findPausedUser(view: ReadView, uses: (spec: ServiceSpec) => boolean): Service | null {
  const needs = ({ id, previousSpec, updateStatus }: Service): boolean =>
    // After a rollback, the previous specification is the one that has failed.
    (updateStatus?.state === UpdateState.UPDATE_PAUSED && previousSpec !== null && uses(previousSpec)) ||
    view.tasksOfService(id).some((task) => isWanted(task) && uses(specOf(task)))
  return view.list('service').find((service) => isPaused(service) && !service.pendingDelete && needs(service)) ?? null
}
