// Decides which stack owns a volume or group, and with it its copies and backups (docs/reference/deployers.md, "Owners").
import { CopyState } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import { clusterMs, mayHaveBackup, stackOf, VOLUME_JOB, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import {
  findVolume,
  type ServiceUse,
  VolumeIndex,
  volumeName,
  volumeObject,
  volumeUseOf,
} from '../volume-model/index.js'
import { isNameGranted } from './grants.js'
import { listStacks, reservingStack } from './stack-names.js'

/** The owners of volumes in one view of the store. Mounts, backups, removal, quotas and grants all use `ownerOf`. */
export class VolumeOwners {
  readonly index: VolumeIndex
  #stacks: readonly string[] | null = null

  constructor(private readonly view: ReadView) {
    this.index = new VolumeIndex(view)
  }

  /**
   * Returns the stack that owns the volume, or null. The stored owner decides. Until the leader has stored one, the labels
   * do, and then the first use. A node's report counts after what the managers have stored.
   */
  ownerOf(name: string): string | null {
    const stored = this.view.get('volumeOwner', name)?.stack
    const declaring = this.#declaringStacks(name)
    // The leader removes a stored owner a moment after the volume.
    if (stored && declaring.length === 0) return this.exists(name) ? stored : null
    const claims = [
      stackOf(findVolume(this.view, name)?.spec),
      ...declaring,
      ...this.index.copies(name).map(({ copy }) => copy.stack),
      ...this.index.services(name).map((user) => this.#firstUser(user)),
    ].filter(Boolean)
    // Only an admin can declare another stack's volume. That transfers it, unless the owner uses it or has its label on the data.
    if (stored) return claims.includes(stored) ? stored : declaring[0]!
    return claims[0] ?? this.#restoringStack(name) ?? this.#formerStack(name)
  }

  /** Whether the stack owns the volume, or the volume has no owner and the stack could take it. It need not exist. */
  belongsTo(name: string, stack: string): boolean {
    const owner = this.ownerOf(name)
    return owner === null ? this.#isFreeFor(name, stack) : owner === stack
  }

  /** Whether a mount, a home, a copy or a backup has the name. The owner is kept for that long. */
  exists(name: string): boolean {
    const { index, view } = this
    return (
      index.services(name).length > 0 ||
      index.servicesRequesting(name).length > 0 ||
      volumeObject(view, name) !== null ||
      index.allCopies.has(name) ||
      index.copiesContaining(name).length > 0 ||
      mayHaveBackup(view, name) ||
      index.tasks(name).length > 0
    )
  }

  /** All names that may have an owner. */
  names(): string[] {
    const { index, view } = this
    const names = new Set([
      ...view.list('volumeOwner').map(({ id }) => id),
      ...view.list('volume').map(volumeName),
      ...view.list('backupJob').flatMap(({ id }) => (id.startsWith(VOLUME_JOB) ? id.slice(VOLUME_JOB.length) : [])),
      ...index.allServices.keys(),
      ...index.allCopies.keys(),
      ...[...index.allServices.values()].flat().flatMap(({ use }) => use.group || []),
    ])
    return [...names]
  }

  /** The stacks whose services have the volume with their stack's label, or name the group. The oldest service is first. */
  #declaringStacks(name: string): string[] {
    const ofMounts = this.index.services(name).map(({ service, use }) => ({ service, stack: use.labels[STACK_LABEL] }))
    const ofGroup = this.index.servicesRequesting(name).map((service) => ({
      service,
      stack: stackOf(service.spec),
    }))
    return [...ofMounts, ...ofGroup]
      .filter(({ service, stack }) => stack === stackOf(service.spec))
      .sort((a, b) => clusterMs(a.service.meta?.createdAt) - clusterMs(b.service.meta?.createdAt))
      .flatMap(({ stack }) => stack || [])
  }

  /** The stack of a service that has mounted the volume as its own, without a label; "" for any other service. */
  #firstUser({ service, task, use }: ServiceUse): string {
    const stack = stackOf(service.spec)
    if (stack === '' || STACK_LABEL in use.labels || isNameGranted(this.view, stack, 'volume', use.name)) return ''
    const wasFirst = task.spec?.container?.mounts.some(
      (mount) => service.ownVolumes.includes(mount.source) && volumeUseOf(mount, task)?.name === use.name,
    )
    return wasFirst || this.#isFreeFor(use.name, stack) ? stack : ''
  }

  /** The stack whose backup `volume restore --as` has written to a new name of that stack. */
  #restoringStack(name: string): string | null {
    const source = this.view.get('backupJob', volumeJobId(name))?.runs.find((run) => run.restore)?.restore?.volume
    const stack = source && this.view.get('volumeOwner', source)?.stack
    return stack && this.#isFreeFor(name, stack) ? stack : null
  }

  /** The stack of a volume of which only retired copies, a group's copy or backups are left. */
  #formerStack(name: string): string | null {
    if (this.index.copies(name, CopyState.COPY_ACTIVE).length + this.index.services(name).length > 0) return null
    const job = this.view.get('backupJob', volumeJobId(name))
    const ofCopies = this.index.copiesContaining(name).map(({ copy }) => copy.stack)
    const ofBackups = [job?.lastBackup, ...(job?.groupBackups ?? [])].map((run) => run?.snapshot?.stack)
    return [...ofCopies, ...(mayHaveBackup(this.view, name) ? ofBackups : [])].find(Boolean) ?? null
  }

  /** Whether the name is reserved for the stack, and is neither granted to it nor mounted outside it. */
  #isFreeFor(name: string, stack: string): boolean {
    if (!name.startsWith(`${stack}_`) || isNameGranted(this.view, stack, 'volume', name)) return false
    if (this.index.services(name).some(({ service }) => stackOf(service.spec) !== stack)) return false
    this.#stacks ??= listStacks(this.view)
    return reservingStack(this.#stacks, { stack, name }) === null
  }
}
