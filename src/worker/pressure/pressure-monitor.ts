import { dirname } from 'node:path'
import type { ResourcePressure } from '#proto'
import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isGatewayContainer } from '../../common/rules/gateway.js'
import type { ContainerService, ContainerView } from '../../engine/index.js'
import { cgroupBelow, cgroupMounts } from '../../runtime/index.js'
import type { Executor } from '../contract.js'
import { SERVICE_LABEL } from '../task-label.js'
import { readContainerCounters, readNodeCounters } from './counters.js'
import type { NodeLimits } from './observations.js'
import { type ContainerSample, PressureTracker } from './pressure-tracker.js'

const POLL_INTERVAL_MS = 5000
/** For each this many running containers, one poll is skipped, which bounds the CPU time. */
const CONTAINERS_PER_POLL = 50
/** The history of memory needs a sample in each minute. */
const SKIPPED_POLLS_MAX = 9
/** The exit code after SIGKILL. */
const EXIT_KILLED = 137

export interface PressureMonitorOptions {
  /** The cgroup parent of the containers that name none. */
  readonly cgroupParent: string
  readonly limits: NodeLimits
  readonly reservedMemoryBytes: number
}

export interface PressureMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly containers: Pick<ContainerService, 'list'>
}

/** Polls the cgroups for shortages of memory, CPU time, I/O and process IDs. */
export class PressureMonitor {
  readonly #tracker: PressureTracker
  #isPolling = false
  #pollsToSkip = 0

  constructor(
    readonly options: PressureMonitorOptions,
    private readonly modules: PressureMonitorModules,
  ) {
    this.#tracker = new PressureTracker(options.limits)
  }

  get reported(): ResourcePressure[] {
    return this.#tracker.reported
  }

  /** Polls until the returned function is called. */
  watch(onChange: () => void): () => void {
    const poll = async (): Promise<void> => {
      if (this.#isPolling || this.#pollsToSkip-- > 0) return
      this.#isPolling = true
      const before = JSON.stringify(this.reported)
      await this.#sample().catch((e: Error) =>
        this.modules.logger.debug('failed to read resource pressure', { error: e.message }),
      )
      this.#isPolling = false
      if (JSON.stringify(this.reported) !== before) onChange()
    }
    void poll()
    const timer = this.modules.clock.every(POLL_INTERVAL_MS, () => void poll())
    return () => timer.cancel()
  }

  async #sample(): Promise<void> {
    const containers: ContainerSample[] = []
    // One at a time, since Raft's writes share the thread pool.
    for (const container of this.modules.containers.list())
      if (!isGatewayContainer(container)) containers.push(await this.#sampleContainer(container))
    const group = dirname(cgroupBelow(this.options.cgroupParent, 'container'))
    const node = await readNodeCounters(await cgroupMounts(), group)
    this.#tracker.add({ timeMs: this.modules.clock.monotonic(), node, containers })
    const running = containers.filter(({ counters }) => counters).length
    this.#pollsToSkip = Math.min(SKIPPED_POLLS_MAX, Math.floor(running / CONTAINERS_PER_POLL))
  }

  async #sampleContainer({ id, name, config, hostConfig, state }: ContainerView): Promise<ContainerSample> {
    const service = config.Labels?.[SERVICE_LABEL] ?? ''
    const group = cgroupBelow(hostConfig.CgroupParent || this.options.cgroupParent, id)
    return {
      id: `${id}/${state.startedAtMs}`,
      consumer: { service, container: service ? '' : name },
      counters: state.pid > 0 ? await readContainerCounters(await cgroupMounts(), group) : null,
      state: stateOf({ state, hostConfig }),
    }
  }
}

function stateOf({ state, hostConfig }: Pick<ContainerView, 'state' | 'hostConfig'>): ContainerSample['state'] {
  if (state.pid > 0) return 'running'
  if (!state.oomKilled || state.exitCode !== EXIT_KILLED) return 'stopped'
  return hostConfig.Memory && !state.oomBelowLimit ? 'killedAtLimit' : 'killedByNode'
}

/** An executor that also describes the node's shortages, and the memory that it reserves for the system. */
export const withPressure = (executor: Executor, monitor: PressureMonitor): Executor => ({
  ...executor,
  describe: async () => ({
    ...(await executor.describe()),
    pressure: monitor.reported,
    reservedMemoryBytes: monitor.options.reservedMemoryBytes,
  }),
  onDescriptionChange(listener) {
    const stops = [executor.onDescriptionChange?.(listener), monitor.watch(listener)]
    return () => {
      for (const stop of stops) stop?.()
    }
  },
})
