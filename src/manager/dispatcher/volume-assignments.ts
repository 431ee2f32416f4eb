import { Assignment, type Assignments, type NodeDescription, type Volume } from '#proto'
import { groupOf, isGroup } from '../../common/rules/volume-kind.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { NO_SUBSCRIPTIONS, type Subscriptions, subscriptionKey } from './subscriptions.js'

/**
 * The Volume objects that one node gets: those of which it is the home, the standby or a move's target, and those of which it had a
 * copy when its session began. A node keeps getting a volume for the rest of the session, since it may have a copy.
 * With a group, it gets the members.
 */
export class VolumeAssignments {
  readonly #ids = new Set<string>()
  readonly #changed = new Set<string>()

  constructor(
    private readonly nodeId: string,
    private readonly subscriptions: Subscriptions = NO_SUBSCRIPTIONS,
  ) {}

  /** The description is that of the registration, which the store may not have yet. */
  addCopies(description: NodeDescription): void {
    for (const { volumeId } of description.volumes) if (volumeId !== '') this.#add(volumeId)
  }

  get hasChanges(): boolean {
    return this.#changed.size > 0
  }

  /** Notes a volume that was created, changed or removed. Returns whether it concerns the node. */
  update({ id, home, move, standby }: Volume): boolean {
    if ([home, move?.target, move?.point?.nodeId, standby?.nodeId].includes(this.nodeId)) this.#add(id)
    if (!this.#ids.has(id)) return false
    this.#changed.add(id)
    return true
  }

  /** Notes all volumes, for a full assignment. */
  updateAll(view: ReadView): void {
    this.#changed.clear()
    for (const volume of view.list('volume')) this.update(volume)
  }

  flushInto(message: Assignments, view: ReadView): void {
    for (const id of this.#changed) {
      const volume = view.get('volume', id)
      if (volume && isGroup(volume)) this.#addMembers(view, volume)
      if (volume) message.upserts.push(Assignment.create({ volume: this.#withoutForeignLease(volume) }))
      else if (this.#ids.delete(id)) {
        message.removedVolumes.push(id)
        this.subscriptions.delete(subscriptionKey('volume', id))
      }
    }
    this.#changed.clear()
  }

  /**
   * Adds a group's members and, for its home, the former members whose directories it has to retire. They are sent in the
   * same message, since the loop over the changes reaches them too.
   */
  #addMembers(view: ReadView, group: Volume): void {
    const copies = group.home === this.nodeId ? view.get('node', this.nodeId)?.description?.volumes : []
    const directories = copies?.find((copy) => copy.id === group.copyId)?.members ?? []
    // A node can report any name, so its report counts only within the group's stack.
    const isFormer = ({ spec, formerCopies }: Volume): boolean =>
      directories.includes(spec?.annotations?.name ?? '') &&
      (stackOf(spec) === stackOf(group.spec) || formerCopies.some(({ copyId }) => copyId === group.copyId))
    for (const volume of view.list('volume')) {
      const { id } = volume
      if (isGroup(volume) || (groupOf(volume) !== group.spec?.annotations?.name && !isFormer(volume))) continue
      this.#add(id)
      this.#changed.add(id)
    }
  }

  /** Any node can report a copy, and the lease has a key. */
  #withoutForeignLease(volume: Volume): Volume {
    return [volume.home, volume.standby?.nodeId].includes(this.nodeId) ? volume : { ...volume, lease: null }
  }

  #add(id: string): void {
    this.#ids.add(id)
    this.subscriptions.add(subscriptionKey('volume', id))
  }
}
