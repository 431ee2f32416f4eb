import { MovePhase, type Volume, VolumeTransfer } from '#proto'
import { type Clock, conflict, isKind, ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { VolumeCopies } from '../../runtime/index.js'
import { LIVE_PASSES_MAX, SHORT_PASS_MS } from './options.js'
import type { Standbys } from './standby/standbys.js'
import type { TransferProgress, VolumeTransport } from './transport.js'
import { identityOf, nameOf, type VolumeState, wantedSizeBytes } from './volume-state.js'

export interface TransferModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly standbys: Pick<Standbys, 'sync'>
  readonly copies: VolumeCopies
  readonly transport: VolumeTransport
  readonly state: VolumeState
  /** The name of a container that is no task; null for tasks and for other users of a mount. */
  readonly standaloneName: (user: string) => string | null
  /** Called when `statuses` has changed. */
  readonly onStatus: () => void
}

interface Transfer {
  readonly name: string
  readonly abort: AbortController
  /** Null until there is something to report. */
  status: VolumeTransfer | null
  progress: TransferProgress | null
  errorCode?: string
  done: Promise<void>
  /** A seal may still be written after the transfer has failed. */
  sealing: Promise<void>
}

/** This node's part in moves, as source or target. A transfer lasts as long as its attempt is in the Volume object. */
export class Transfers {
  /** By the id of the staged copy. A conversion on this node has both. */
  readonly #sends = new Map<string, Transfer>()
  readonly #receives = new Map<string, Transfer>()

  constructor(private readonly modules: TransferModules) {}

  statuses(): VolumeTransfer[] {
    return [...new Set([...this.#sends.keys(), ...this.#receives.keys()])].flatMap((id) => {
      const [send, receive] = [this.#sends.get(id), this.#receives.get(id)]
      // A receiver that fails breaks the sender's connection, and knows why.
      const isFromSender = !receive || (send?.errorCode ?? 'connectionLost') !== 'connectionLost'
      return (isFromSender ? send?.status : receive.status) ?? []
    })
  }

  /** What this node has received of the volumes that are being moved to it. */
  progress(): (TransferProgress & { readonly name: string })[] {
    return [...this.#receives.values()].flatMap(({ name, progress }) => (progress ? [{ name, ...progress }] : []))
  }

  /** Ends the transfers that are not among these, and waits for them: none may seal a volume afterwards. */
  async retain(copyIds: ReadonlySet<string>): Promise<void> {
    const ended = [...this.#sends, ...this.#receives].filter(([id]) => !copyIds.has(id))
    for (const [id, { abort }] of ended) {
      this.#sends.delete(id)
      this.#receives.delete(id)
      abort.abort(unavailable('moveEnded', 'the move has ended'))
    }
    await Promise.allSettled(ended.flatMap(([, { done, sealing }]) => [done, sealing]))
    if (ended.length > 0) this.modules.onStatus()
  }

  /** Starts this node's part in the volume's move, if it has one and that is due. */
  ensure(volume: Volume): void {
    const { copies, state } = this.modules
    const { move } = volume
    if (move === null) return
    const isStaged = [...copies.inactive()].some(({ id }) => id === move.copyId)
    if (move.target === state.nodeId() && !isStaged && (move.isStaged || move.sourcePort !== null))
      this.#start(this.#receives, volume, (transfer) => this.#receive(volume, transfer))
    if (volume.home === state.nodeId() && !move.isStaged)
      this.#start(this.#sends, volume, (transfer) => this.#send(volume, transfer))
  }

  #start(transfers: Map<string, Transfer>, volume: Volume, run: (transfer: Transfer) => Promise<void>): void {
    if (transfers.has(volume.move!.copyId)) return
    const name = nameOf(volume)
    const transfer: Transfer = {
      name,
      abort: new AbortController(),
      status: null,
      progress: null,
      done: Promise.resolve(),
      sealing: Promise.resolve(),
    }
    transfers.set(volume.move!.copyId, transfer)
    transfer.done = run(transfer).catch((caught: unknown) => {
      if (transfer.abort.signal.aborted) return
      const { code, message: error } = ShoalError.from(caught)
      transfer.errorCode = code
      this.modules.logger.warn('volume transfer failed', { volume: name, error })
      this.#setStatus(volume, transfer, { error, isRetryable: isKind(caught, 'unavailable') })
    })
  }

  #setStatus({ move }: Volume, transfer: Transfer, change: Partial<VolumeTransfer>): void {
    transfer.status = VolumeTransfer.create({ ...transfer.status, ...change, copyId: move!.copyId })
    this.modules.onStatus()
  }

  async #send(volume: Volume, transfer: Transfer): Promise<void> {
    const { copies, state, transport } = this.modules
    const { name, abort } = transfer
    const move = volume.move!
    const record = copies.get(name)
    if (record?.cluster?.copyId !== volume.copyId) throw conflict('volumeMissing', `volume ${name} is missing`)
    // The target may have all of the data already. If not, it reports the broken connection.
    if (record.sealedBy === move.copyId) return
    if (move.sourcePort !== null) throw restarted()
    const size = copies.sizes.statuses().get(name)
    if (size?.mountError && size.usedBytes === 0) throw conflict('mountFailed', `volume ${name}: ${size.mountError}`)
    this.#requireOnlyTasks(name)
    const seal = async (): Promise<void> => {
      await this.#switching(volume, abort.signal)
      do
        await state.until(() => {
          this.#requireOnlyTasks(name)
          return copies.mounts(name).length === 0
        }, abort.signal)
      while (!(await copies.seal(name, move.copyId)))
    }
    const job = {
      volume,
      record,
      onListening: (port: number) => this.#setStatus(volume, transfer, { port }),
      seal: () => {
        transfer.sealing = seal()
        return transfer.sealing
      },
    }
    if (!move.isToStandby) return transport.send(job, abort.signal)
    // The standby requests its snapshots as always.
    job.onListening(0)
    await job.seal()
  }

  async #receive(volume: Volume, transfer: Transfer): Promise<void> {
    const { copies, transport } = this.modules
    const { name, abort } = transfer
    const { copyId, isStaged, phase } = volume.move!
    if (isStaged) throw conflict('noSuchCopy', `the staged copy of volume ${name} was removed`)
    if (phase === MovePhase.MOVE_SWITCHING) throw restarted()
    if (volume.move!.isToStandby) return this.#receiveAsStandby(volume, transfer)
    const key = partialKey(volume)
    try {
      const received = await transport.receive(
        {
          volume,
          directory: async (resumes) => {
            if (!resumes) await copies.removePartial(key)
            return copies.openPartial(key, wantedSizeBytes(volume))
          },
          onProgress: (progress) => {
            transfer.progress = progress
          },
          onCaughtUp: () => this.#setStatus(volume, transfer, { isCaughtUp: true }),
          // Aborted: the transfer ends anyway.
          switching: this.#switching(volume, abort.signal).catch(() => {}),
        },
        abort.signal,
      )
      await copies.stagePartial(key, copyId)
      await copies.complete(copyId, { name, ...received, cluster: { ...identityOf(volume), copyId } })
    } catch (caught) {
      // An incomplete copy: the source still has all of the data.
      await copies.remove(copyId)
      throw caught
    }
  }

  async #receiveAsStandby(volume: Volume, transfer: Transfer): Promise<void> {
    const { clock, standbys } = this.modules
    const { signal } = transfer.abort
    for (let pass = 0; pass < LIVE_PASSES_MAX; pass++) {
      const beganMs = clock.monotonic()
      await unlessAborted(standbys.sync(volume), signal)
      if (clock.monotonic() - beganMs <= SHORT_PASS_MS) break
    }
    this.#setStatus(volume, transfer, { isCaughtUp: true })
    await this.#switching(volume, signal)
    await unlessAborted(standbys.sync(volume, volume.move!.copyId), signal)
  }

  #switching({ id, move }: Volume, signal: AbortSignal): Promise<void> {
    const { state } = this.modules
    return state.until(() => {
      const current = state.volumes.get(id)?.move
      return current?.copyId === move!.copyId && current.phase === MovePhase.MOVE_SWITCHING
    }, signal)
  }

  /** Managers can stop only tasks. */
  #requireOnlyTasks(name: string): void {
    const [container] = this.modules.copies.mounts(name).flatMap((user) => this.modules.standaloneName(user) ?? [])
    if (container)
      throw conflict(
        'volumeInUse',
        `volume ${name} is in use by container ${container}, which is not a task: stop it first`,
      )
  }
}

/** Names the partial copy that the attempts of a volume's move share. */
export const partialKey = ({ id, move }: Volume): string => `${id}-${move!.id}`

const restarted = (): ShoalError => unavailable('daemonRestarted', 'the daemon restarted during the transfer')
