import type { Logger } from '../../../../src/common/log.js'
import { cgroupMounts } from '../../../../src/runtime/container/cgroup.js'
import { createVolumeService, LayerTool, type VolumeService } from '../../../../src/runtime/index.js'
import { VOLUME_ROOT } from './disk.js'
import type { Host } from './host.js'
import type { Process } from './process.js'

const LAYER_TOOL = '/usr/lib/shoal/shoal-layer'
/** How long it takes to read a volume's restore points after a reboot. That is longer than a pass of the leader's loops. */
const POINT_LOAD_MS = 250

/** The real volume service of one daemon, on its host's disk. */
export class Storage {
  readonly volumes: VolumeService
  readonly tool: LayerTool
  readonly #root: string

  constructor(
    private readonly host: Host,
    clock: Process,
    logger: Logger,
  ) {
    const { sim, boots } = host
    this.#root = sim.kernel.mountFor(clock, host.disk)
    this.tool = new LayerTool(this.path(LAYER_TOOL))
    this.volumes = createVolumeService(
      { root: this.path(VOLUME_ROOT), layerTool: this.path(LAYER_TOOL) },
      { clock, logger, rng: sim.rng, boot: { id: () => `boot${boots}`, uptimeMs: () => sim.time.now } },
    )
    if (sim.options.readsPointsLate && boots > 0) {
      const { points } = this.volumes.copies
      const load = points.load.bind(points)
      points.load = (name) => clock.sleep(POINT_LOAD_MS).then(() => load(name))
    }
    // The result is cached for the whole process. Read later, it would make a snapshot take more steps in the first run.
    void cgroupMounts()
  }

  /** An absolute path of the host, as this daemon has it. Its operations there end with the daemon. */
  path(path: string): string {
    return this.#root + path
  }

  /** Like the engine, it mounts the volumes of the containers that have outlived the last daemon. */
  async start(): Promise<void> {
    await this.volumes.start()
    for (const { containerId, volumes } of this.host.disk.mounted)
      for (const name of volumes.keys()) await this.volumes.mount(name, containerId)
  }
}
