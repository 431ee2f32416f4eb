// Finds the data stores whose acknowledged writes a volume's snapshots can lack. Pure.
import { posix } from 'node:path'
import { type Mount, MountType, type Service, type Task, TaskState, type Volume } from '#proto'
import { storeOfDirectory } from '../../common/rules/data-stores.js'
import { type StoreSettings, storeSettings } from '../../common/rules/store-settings.js'
import {
  type DelayedWrites,
  delayedWrites,
  needsVolume,
  WITHOUT_VOLUME,
} from '../../common/rules/unprotected-writes.js'
import { stateOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { serviceName } from '../placement/placement-labels.js'
import { isStopped } from '../project-policy/index.js'
import { HOME_LABEL } from './contract.js'
import { memberNames } from './lookup.js'
import { sampleTask, volumeUseOf } from './uses.js'
import { ConnectedServices, stackKey } from './writing-services.js'

/** A service that keeps acknowledged writes in memory, or makes a database do so. */
export interface MemoryStore extends DelayedWrites {
  /** What messages call it. They do not name the services of other stacks. */
  readonly name: string
}

/** Returns the volume's own stores, the Redis servers of its stacks that have no volume, and clients that commit asynchronously. */
export function memoryStores(view: ReadView, volume: Volume, connected = new ConnectedServices(view)): MemoryStore[] {
  const names = memberNames(view, volume)
  const own = new Set(view.servicesUsingVolumes(names).map(stackKey))
  const found = connected
    .ofVolume(volume)
    .flatMap((group) => storesOf(view, group))
    .flatMap(({ service, task, settings }): MemoryStore | [] => {
      const isOwn = own.has(stackKey(service))
      const writes = lostWrites(task, settings, { names, isOwn })
      return writes ? { ...writes, name: isOwn ? serviceName(service) : 'a service of another stack' } : []
    })
  return [...new Map(found.map((store) => [`${store.name} ${store.cause} ${store.maxDelayMs}`, store])).values()]
}

/** Returns what the stores add to a bound on the age of a snapshot, in ms; null if no bound applies to them. */
export function memoryDelayMs(stores: readonly MemoryStore[]): number | null {
  const delayMs = Math.max(0, ...stores.map(({ maxDelayMs }) => maxDelayMs ?? Infinity))
  return delayMs === Infinity ? null : delayMs
}

interface RunningStore {
  readonly service: Service
  readonly task: Task
  readonly settings: StoreSettings
}

/** A group belongs to one view. */
const storesByGroup = new WeakMap<readonly Service[], RunningStore[]>()

const storesOf = (view: ReadView, group: readonly Service[]): RunningStore[] =>
  storesByGroup.getOrInsertComputed(group, () =>
    group
      .filter((service) => !isStopped(service))
      .flatMap((service) =>
        tasksOf(view, service).flatMap((task) => settingsOf(task).map((settings) => ({ service, task, settings }))),
      ),
  )

/** Returns the tasks that run. While none does, an earlier one that has reported its settings stands for the next. */
function tasksOf(view: ReadView, service: Service): Task[] {
  const tasks = view.tasksOfService(service.id).filter(({ oneOff }) => !oneOff)
  const running = tasks.filter((task) => stateOf(task) === TaskState.TASK_RUNNING)
  if (running.length > 0) return running
  const version = service.specVersion?.index
  return [
    tasks.findLast((task) => task.status?.stores.length && task.specVersion?.index === version) ?? sampleTask(service),
  ]
}

const settingsBySpec = new WeakMap<object, StoreSettings[]>()

/** Only the task's node knows its image and its configuration files. */
function settingsOf({ spec, status }: Task): readonly StoreSettings[] {
  if (status?.stores.length) return status.stores
  if (!spec?.container) return []
  const { image, command, args, env } = spec.container
  return settingsBySpec.getOrInsertComputed(spec.container, () =>
    storeSettings({ image, words: [...command, ...args], env }),
  )
}

/** `names`: the volume's members. `isOwn`: whether the task's stack mounts one of them. */
function lostWrites(
  task: Task,
  settings: StoreSettings,
  { names, isOwn }: { readonly names: readonly string[]; readonly isOwn: boolean },
): DelayedWrites | null {
  const mounts = mountsAt(task, settings.directory)
  if (mounts.some((mount) => names.includes(volumeUseOf(mount, task)?.name ?? ''))) return delayedWrites(settings)
  if (needsVolume(settings)) return isOwn && !mounts.some(isDeclaredData) ? WITHOUT_VOLUME : null
  const isClient = settings.persistence === 'postgres-asynchronous' && !mounts.some(isDatabaseMount)
  return isClient ? delayedWrites(settings) : null
}

/** Returns the writable mount that has the directory, or all of them if that is not known. */
function mountsAt(task: Task, directory: string): Mount[] {
  const mounts = (task.spec?.container?.mounts ?? []).filter(({ readonly }) => !readonly)
  if (directory === '') return mounts
  return mounts
    .filter(({ target }) => `${directory}/`.startsWith(posix.join('/', target, '/')))
    .sort((a, b) => b.target.length - a.target.length)
    .slice(0, 1)
}

/** Whether the mount has a forecast of its own, or is declared to be a cache. */
const isDeclaredData = ({ type, source, volumeLabels }: Mount): boolean =>
  type === MountType.TMPFS || source !== '' || volumeLabels[HOME_LABEL] === 'none'

const isDatabaseMount = ({ target }: Mount): boolean => storeOfDirectory(target) !== undefined
