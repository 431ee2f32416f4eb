// The label shoal.writers on the managers. Nodes enforce it (engine/mounts/writers.ts).
import { type Mount, MountType, type Service, type ServiceSpec, type Task } from '#proto'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { WRITERS_LABEL, type Writers, writersOf } from '../../common/rules/volume-writers.js'
import { badSpec, isGlobal, isJob } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { VolumeUse } from './contract.js'
import { mountLabels } from './homes.js'
import { findVolume, volumeObject } from './lookup.js'
import { HomePolicy } from './policy.js'
import { isLocalVolume, isSoleUser, sampleTask, volumeUses } from './uses.js'
import { isPerNode, VolumeIndex } from './volume-index.js'

type View = Pick<ReadView, 'byName' | 'list' | 'get'>

/** For a volume with a home: the label of the mount, or else of the volume, as its home reads them. */
export function writersAtHome(view: View, use: VolumeUse): Writers | null {
  const home = view.get('node', findVolume(view, use.name)?.home ?? '')
  const copy = home?.description?.volumes.find(({ name }) => name === use.name)
  return writersOf(use.labels, volumeObject(view, use.name)?.spec?.annotations?.labels, copy?.labels)
}

/** For any volume, also before it has a home. */
export const declaredWriters = (view: View, index: VolumeIndex, use: VolumeUse): Writers | null =>
  writersOf(use.labels, mountLabels(index, use.name)) ??
  writersAtHome(view, use) ??
  writersOf(index.copyLabels(use.name))

/** Whether the task's successor may write to the volume beside it. */
export function isSharedInUpdate(view: View, service: Service, task: Task, use: VolumeUse): boolean {
  // The update that adds the label can already be start-first.
  const next = volumeUses(sampleTask(service, task.slot)).find(({ name }) => name === use.name)
  return writersAtHome(view, next ?? use) === 'shared'
}

/** Whether the task writes to a volume of any driver whose mount has the value `one`. */
export const isSoleWriter = (task: Task): boolean => task.spec?.container?.mounts.some(isSoleWriterMount) ?? false

const isSoleWriterMount = (mount: Mount): boolean =>
  mount.type === MountType.VOLUME && mount.source !== '' && !mount.readonly && writersOf(mount.volumeLabels) === 'one'

const mountsOf = (spec: ServiceSpec | null | undefined): readonly Mount[] => spec?.task?.container?.mounts ?? []

/** Checks the values of the label, and that one task at most writes to a volume for one writer. @throws invalid `badSpec` */
export function checkWriters(view: ReadView, service: Service, old: Service | null): void {
  for (const { source, volumeLabels } of mountsOf(service.spec)) {
    const before = writersOf(mountsOf(old?.spec).find((mount) => mount.source === source)?.volumeLabels)
    const [text, writers] = [volumeLabels[WRITERS_LABEL], writersOf(volumeLabels)]
    if (before && text !== undefined && !writers)
      throw badSpec(`volume ${printable(source)}: label ${WRITERS_LABEL}=${printable(text, 80)}: use one or shared`)
  }
  const crowded = crowdedVolume(view, service)
  if (crowded !== undefined)
    throw badSpec(
      `volume ${printable(crowded)} has the label ${WRITERS_LABEL}=one, but several tasks of the service would write to it: run one replica, mount it read-only, or put {{.Task.Slot}} in its name for a volume for each replica`,
    )
}

/** A volume for one writer that several of the service's tasks would write to at once. */
function crowdedVolume(view: ReadView, service: Service): string | undefined {
  if (isSoleUser(service, { name: '', labels: {}, group: null, isWritable: true, isPerSlot: false })) return undefined
  const index = new VolumeIndex(view)
  const hasOnePerNode = isGlobal(service) || service.spec?.task?.placement?.maxReplicas === 1
  const local = volumeUses(sampleTask(service)).find((use) => {
    if (!use.isWritable || isSoleUser(service, use) || isPerNode(service, use)) return false
    if (declaredWriters(view, index, use) !== 'one') return false
    return !hasOnePerNode || findVolume(view, use.name) !== null || new HomePolicy(view, index).wantsHome(service, use)
  })
  const isSameForAll = (mount: Mount): boolean =>
    isLocalVolume(mount)
      ? !hasOnePerNode && /^(?!.*\.Task\.).*\.Node\./.test(mount.source)
      : !mount.source.includes('{{')
  return local?.name ?? mountsOf(service.spec).find((mount) => isSoleWriterMount(mount) && isSameForAll(mount))?.source
}

export function writersWarnings(view: ReadView, service: Service): string[] {
  const index = new VolumeIndex(view)
  const ofLocal = volumeUses(sampleTask(service)).flatMap((use) => {
    // Jobs take turns.
    if (!use.isWritable || isJob(service) || declaredWriters(view, index, use) !== 'one') return []
    const others = index
      .services(use.name)
      .filter((other) => other.service.id !== service.id && other.use.isWritable && !isJob(other.service))
      .map((other) => other.service.spec?.annotations?.name ?? '')
    if (others.length === 0) return []
    return `volume ${use.name} has the label ${WRITERS_LABEL}=one, and is also written by ${listOf(others)}: a task waits while another has it`
  })
  const ofExternal = mountsOf(service.spec)
    .filter((mount) => isSoleWriterMount(mount) && !isLocalVolume(mount))
    .map(
      ({ source }) =>
        `volume ${printable(source)} has a plugin or driver options, so ${WRITERS_LABEL}=one holds on each node, but not between nodes: constrain its services to one node`,
    )
  return [...ofLocal, ...ofExternal]
}
