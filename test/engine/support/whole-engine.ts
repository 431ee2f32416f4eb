import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock, Logger, Rng } from '../../../src/common/index.js'
import { createEngine, type Engine } from '../../../src/engine/index.js'
import { createNetworkService } from '../../../src/overlay/index.js'
import {
  createImageService,
  createSnapshotService,
  createVolumeService,
  type LocalImageService,
  Plugins,
} from '../../../src/runtime/index.js'
import { nativeDirectory } from '../../support/native-directory.js'

export interface WholeEngineOptions {
  readonly root: string
  readonly cgroupParent: string
  /** Of its networks' names in the kernel. */
  readonly instance: string
  readonly liveRestore?: boolean
}

/** An engine with everything real, started in this process's network namespace. */
export async function wholeEngine(
  { root, cgroupParent, instance, liveRestore = false }: WholeEngineOptions,
  modules: { readonly clock: Clock; readonly rng: Rng; readonly logger: Logger },
): Promise<{ readonly engine: Engine; readonly images: LocalImageService }> {
  await mkdir(join(root, 'run'), { recursive: true })
  const images = createImageService({ root: join(root, 'data/images'), scratchDir: join(root, 'run') }, modules)
  const volumes = createVolumeService({ root: join(root, 'data/volumes') }, modules)
  await images.start()
  await volumes.start()
  const engine = createEngine(
    {
      dataRoot: join(root, 'data'),
      execRoot: join(root, 'run'),
      nativeDir: nativeDirectory,
      cgroupParent,
      defaultRuntime: 'shoal',
      runtimes: {},
      logDriver: 'json-file',
      logOptions: {},
      defaultUlimits: [],
      init: false,
      shutdownTimeoutSeconds: 5,
      liveRestore,
      dns: { servers: ['127.0.0.1'], search: [], options: [] },
    },
    {
      ...modules,
      images,
      volumes,
      plugins: new Plugins({ sockets: [], specs: [] }, modules),
      snapshots: createSnapshotService({ images }),
      networks: createNetworkService(
        { root: join(root, 'data/networks'), runDir: join(root, 'run/networks'), instance },
        modules,
      ),
    },
  )
  await engine.start()
  return { engine, images }
}
