import { join } from 'node:path'
import { type Builder, createBuilder, createFrontend, createSolver } from '../build/index.js'
import { type BuildKit, createBuildKit } from '../buildkit/index.js'
import type { Clock, Rng } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { Engine } from '../engine/index.js'
import type { createSnapshotService, LocalImageService } from '../runtime/index.js'
import type { DaemonOptions } from './options.js'

interface BuilderOptions {
  /** The daemon's current options. Not to be called before its start has finished. */
  readonly options: () => DaemonOptions
  readonly dataRoot: string
  readonly nativeDir: string
  readonly version: string
}

interface BuilderDeps {
  readonly modules: (component: string) => { clock: Clock; rng: Rng; logger: Logger }
  readonly engine: Engine
  readonly images: LocalImageService
  readonly snapshots: ReturnType<typeof createSnapshotService>
}

/** Starts the classic builder and BuildKit. */
export async function startBuilders(
  { options, dataRoot, nativeDir, version }: BuilderOptions,
  { modules, engine, images, snapshots }: BuilderDeps,
): Promise<{ builder: Builder; buildkit: BuildKit }> {
  const builder = createBuilder(
    { root: join(dataRoot, 'tmp'), layerTool: join(nativeDir, 'shoal-layer') },
    { ...modules('build'), engine, snapshots },
  )
  await builder.start()
  const buildkit = createBuildKit(
    {
      root: join(dataRoot, 'tmp'),
      history: join(dataRoot, 'build-history'),
      layerTool: join(nativeDir, 'shoal-layer'),
      version,
      hasContainerdStore: () => options().features['containerd-snapshotter'] === true,
      hostGateway: () =>
        options().hostGatewayIp ||
        (engine.networks.networks().find((n) => n.name === 'bridge')?.ipam.pools[0]?.gateway ?? ''),
    },
    {
      ...modules('buildkit'),
      images,
      frontend: createFrontend(),
      solver: createSolver({}, { ...modules('solver'), engine, images }),
    },
  )
  await buildkit.start()
  return { builder, buildkit }
}
