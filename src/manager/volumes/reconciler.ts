import type { Clock, Timer } from '../../common/index.js'
import { isKind, runInSlices } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { changesAvailability, holdsNode, isWanted, throwUnavailable, WorkLoop } from '../objects/index.js'
import type { Commit, Store, StoreEvent } from '../objects/store-contract.js'
import { mountsNamedVolume, VolumeIndex, volumeName, volumeUses, wantsStandby } from '../volume-model/index.js'
import { planVolumes } from './plan.js'
import { planPointRequests } from './point-requests.js'
import { planStandbys } from './standby-plan.js'

export interface VolumeReconcilerModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly newId: () => string
}

/** Standbys also depend on the time and on other services' tasks, so they are planned at least this often, in ms. */
const STANDBY_POLL_MS = 15_000
/** The same while a request for a restore point is open. */
const POINT_POLL_MS = 1000

/** Writes the plans for volumes on the leader. */
export class VolumeReconciler {
  readonly #loop: WorkLoop
  #hasMoves = false
  #timer: Timer | null = null

  constructor(private readonly modules: VolumeReconcilerModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      () => this.#loop.kick(),
      (commit: Commit) => this.#onCommit(commit),
    )
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  #onCommit({ events }: Commit): void {
    for (const event of events) if (event.kind === 'volume' && event.action !== 'remove') this.#log(event)
    if (events.some(concernsVolumes) || (this.#hasMoves && events.some(mayUnblockMove))) this.#loop.kick()
  }

  #log({ old, object: volume }: StoreEvent & { kind: 'volume' }): void {
    const { logger } = this.modules
    const fields = { volume: volumeName(volume), home: volume.homeHostname, generation: volume.generation }
    if (volume.home !== '' && (old?.copyId !== volume.copyId || old.home !== volume.home))
      logger.info('volume home set', fields)
    if (old?.move && volume.move === null && volume.lastMove?.error)
      logger.warn('volume move failed', { ...fields, error: volume.lastMove.error })
  }

  async #pass(): Promise<void> {
    const { store, clock, logger, newId } = this.modules
    const view = store.view()
    this.#hasMoves = view.list('volume').some((volume) => volume.move !== null || volume.queuedMove !== null)
    const index = new VolumeIndex(view)
    if (view.list('volume').length > 0) await runInSlices(index.load(), { clock })
    const writes = planVolumes(view, Math.floor(clock.now()), newId, index)
    writes.push(...planPointRequests(index, store.now()))
    // Standbys wait for the pass after these writes, which they could conflict with. A blocked move always has one.
    const isSettled = writes.length === 0 || this.#hasMoves
    if (isSettled) writes.push(...planStandbys({ view, index, now: store.now(), newId }))
    this.#timer?.cancel()
    if (view.list('volume').some(({ pointRequests }) => pointRequests.length > 0))
      this.#timer = clock.after(POINT_POLL_MS, () => this.#loop.kick())
    else if (view.list('volume').some(wantsStandby)) this.#timer = clock.after(STANDBY_POLL_MS, () => this.#loop.kick())
    if (writes.length === 0) return
    const results = await store.batch(writes)
    throwUnavailable(results)
    const errors = results.filter((error) => error !== null)
    for (const error of errors)
      if (!isKind(error, 'conflict') && !isKind(error, 'notFound'))
        logger.warn('failed to update a volume, retrying', { error: error.message })
    if (errors.length > 0) this.#loop.requeue()
  }
}

const mayUnblockMove = (event: StoreEvent): boolean =>
  event.kind === 'backupJob' || event.kind === 'deployment' || hasStopped(event) || changesAvailability(event)

/** Whether a task has ended. A stack's rollback also waits for tasks without volumes. */
const hasStopped = (event: StoreEvent): boolean =>
  event.kind === 'task' && event.old !== null && holdsNode(event.old) && !holdsNode(event.object)

function concernsVolumes(event: StoreEvent): boolean {
  switch (event.kind) {
    case 'volume':
    case 'cluster':
      return true
    case 'node':
      return (
        event.action !== 'update' ||
        event.old.description !== event.object.description ||
        event.old.spec !== event.object.spec ||
        event.old.role !== event.object.role ||
        event.old.status?.state !== event.object.status?.state
      )
    case 'service':
      return mountsNamedVolume(event.object.spec) || mountsNamedVolume(event.old?.spec ?? null)
    case 'deployment':
      return Boolean(event.object.project?.conversions.length)
    case 'task':
      return (
        (event.action !== 'update' ||
          holdsNode(event.old) !== holdsNode(event.object) ||
          isWanted(event.old) !== isWanted(event.object)) &&
        volumeUses(event.object).length > 0
      )
    default:
      return false
  }
}
