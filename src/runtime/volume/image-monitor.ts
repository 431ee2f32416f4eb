// What the daemon does for mounted images (docs/internals/volumes.md, "Sized volumes").
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { HOST_FREE_BYTES_MIN, Mutex, ShoalError, type Timer } from '../../common/index.js'
import type { RuntimeModules } from '../options.js'
import type { LayerProcess, LayerTool } from '../snapshot/layer-tool.js'
import { Balancer } from './balancer.js'
import { canPreallocate, mountedCopies, uncommittedBytes } from './host-space.js'
import { PauseMonitor } from './pause-monitor.js'
import { hasVolumeImage, VolumeImage } from './volume-image.js'

const CHECK_MS = 5000
const BALANCE_RETRY_MS_MAX = 30 * 60_000

export interface MonitorModules extends Pick<RuntimeModules, 'clock' | 'logger'> {
  readonly root: string
  readonly tool: LayerTool
}

interface ImageState {
  readonly image: VolumeImage
  readonly id: string
  readonly isCopyOnWrite: boolean
  reserveError: string
  balanceFailures: number
  nextBalanceMs: number
}

/** Keeps the images of all copies reserved, balanced, and in the order for a freeze. Does nothing while there are none. */
export class ImageMonitor {
  readonly balancer = new Balancer()
  readonly pauses: PauseMonitor
  readonly #abort = new AbortController()
  readonly #checks = new Mutex()
  /** By the copy's directory. */
  #states = new Map<string, ImageState>()
  #isStarted = false
  #timer: Timer | null = null
  #freezeOrder: LayerProcess | null = null
  #balancing: Promise<void> | null = null

  constructor(private readonly modules: MonitorModules) {
    this.pauses = new PauseMonitor(modules.clock)
  }

  start(): Promise<void> {
    this.#isStarted = true
    return this.check()
  }

  /** Cancels a balance. The kernel can take long for that, so it is not awaited. */
  async stop(): Promise<void> {
    this.#isStarted = false
    this.#abort.abort()
    await this.#checks.idle()
    this.#timer?.cancel()
    this.pauses.stop()
    await this.#freezeOrder?.kill()
  }

  /** Why a full data root would harm the copy; "" if it would not. */
  reserveError(directory: string): string {
    return this.#states.get(directory)?.reserveError ?? ''
  }

  /** Call it after an image was mounted. Between `start` and `stop`, it then repeats by itself. Never rejects. */
  check(): Promise<void> {
    return this.#checks.run(async () => {
      const { root, clock, logger } = this.modules
      this.#timer?.cancel()
      try {
        const directories = mountedCopies(root)
        if (this.#isStarted && directories.length > 0) this.#freezeOrder ??= this.#startFreezeOrder()
        await this.#checkImages(directories)
        await this.pauses.watch(
          [...this.#states.values()].filter(({ image }) => dirname(image.directory) === join(root)),
        )
        if (this.#isStarted) this.pauses.start()
        if (directories.length === 0) return await this.#freezeOrder?.kill()
        this.#balancing ??= this.#balanceAll().finally(() => {
          this.#balancing = null
        })
      } catch (caught) {
        logger.error('failed to check sized volumes', { error: ShoalError.from(caught).message })
      }
      if (this.#isStarted) this.#timer = clock.after(CHECK_MS, () => void this.check())
    })
  }

  #startFreezeOrder(): LayerProcess {
    const { root, tool, logger } = this.modules
    const watcher = tool.start('freeze-order', ['--root', realpathSync(root)])
    const logged = new Set<string>()
    const log = (error: string): void => {
      if (!logged.has(error)) logger.error("failed to order mounts, so a hypervisor's freeze may hang", { error })
      logged.add(error)
    }
    createInterface({ input: watcher.stdout }).on('line', log)
    // It runs until it is killed. The next check starts another.
    watcher.done.catch((caught: unknown) => {
      this.#freezeOrder = null
      if (this.#isStarted && this.#states.size > 0) log(ShoalError.from(caught).message)
    })
    return watcher
  }

  async #checkImages(directories: readonly string[]): Promise<void> {
    const { root, tool, logger } = this.modules
    const states = new Map<string, ImageState>()
    for (const directory of directories) {
      // It is being created or removed.
      if (directory.startsWith(join(root, '.tmp-')) || !(await hasVolumeImage(directory))) continue
      const image = new VolumeImage(directory, tool)
      try {
        const known = this.#states.get(directory)
        const state = known?.id === (await image.id()) ? known : await newState(image, logger)
        const error = await reserve(state)
        if (error && error !== state.reserveError)
          logger.warn('the size of a volume is not reserved', { directory, error })
        state.reserveError = error
        states.set(directory, state)
      } catch (caught) {
        if (existsSync(image.top))
          logger.error('failed to check a sized volume', { directory, error: ShoalError.from(caught).message })
      }
    }
    this.#states = states
  }

  /** One at a time, since they share a disk. */
  async #balanceAll(): Promise<void> {
    const { clock, logger } = this.modules
    for (const [directory, state] of this.#states) {
      if (!this.#isStarted || clock.monotonic() < state.nextBalanceMs) continue
      const isDone = await this.balancer.balance(state.image, this.#abort.signal).catch((caught: unknown) => {
        if (this.#isStarted && existsSync(state.image.top))
          logger.warn('failed to balance a volume, retrying', { directory, error: ShoalError.from(caught).message })
        return false
      })
      state.balanceFailures = isDone ? 0 : state.balanceFailures + 1
      const delayMs = Math.min(BALANCE_RETRY_MS_MAX, CHECK_MS * (2 ** state.balanceFailures - 1))
      state.nextBalanceMs = clock.monotonic() + delayMs
    }
  }
}

async function newState(image: VolumeImage, logger: MonitorModules['logger']): Promise<ImageState> {
  // 0.3.0 may have mounted it.
  await image.disableDiscards().catch((caught: unknown) =>
    logger.warn('failed to turn off discards', {
      directory: image.directory,
      error: ShoalError.from(caught).message,
    }),
  )
  const [id, isCopyOnWrite] = [await image.id(), await image.isCopyOnWrite()]
  return { image, id, isCopyOnWrite, reserveError: '', balanceFailures: 0, nextBalanceMs: 0 }
}

/** Returns why the size is not reserved, or "". It has no figures, since each change is a Raft write. */
async function reserve({ image, isCopyOnWrite }: ImageState): Promise<string> {
  if (!canPreallocate(image.file))
    return uncommittedBytes(image.file) < HOST_FREE_BYTES_MIN
      ? 'ZFS reserves no space for files, and has less free space than the sized volumes can still take'
      : ''
  try {
    await image.reserve()
  } catch (caught) {
    const { code, message } = ShoalError.from(caught)
    return code === 'noSpace' ? 'its file has holes, and the data root lacks the space to fill them' : message
  }
  return isCopyOnWrite ? 'its file on btrfs is copy-on-write, and has to be converted' : ''
}
