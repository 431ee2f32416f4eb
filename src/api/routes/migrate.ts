import { stat } from 'node:fs/promises'
import { isAbsolute } from 'node:path'
import type { FastifyInstance } from 'fastify'
import { invalid } from '../../common/index.js'
import type { CreateContainerBody, MigratedContainer } from '../../engine/index.js'
import { object, type Shape } from '../body.js'
import type { ApiModules } from '../contract.js'
import { CONTAINER_BODY } from '../convert/container-shape.js'
import { networkEvent } from '../object-events.js'
import { progress } from '../progress.js'
import { type Query, text } from '../query.js'
import { CREATE, type CreateBody, localSpec } from './networks.js'

interface KnownLayer {
  DiffId?: string
  /** The digest of the packed layer in the repository. */
  Digest?: string
  Repository?: string
}

const KNOWN: Shape = { Layers: [{ DiffId: 'string', Digest: 'string', Repository: 'string' }] }

interface VolumeBody {
  Name?: string
  Driver?: string
  DriverOpts?: Record<string, string> | null
  Labels?: Record<string, string> | null
  Created?: number
  IsAnonymous?: boolean
  Engine?: string
  /** A directory on this host. Without it there is nothing to copy. */
  Data?: string
  /** `Data` is a copy in the volume root, which is renamed. */
  Staged?: boolean
}

const VOLUME: Shape = {
  Name: 'string',
  Driver: 'string',
  DriverOpts: 'map',
  Labels: 'map',
  Created: 'float',
  IsAnonymous: 'boolean',
  Engine: 'string',
  Data: 'string',
  Staged: 'boolean',
}

interface Inherited {
  Id?: string
  Image?: string
  Created?: number
  Mounts?:
    | {
        Type?: string
        Name?: string
        Source?: string
        Destination?: string
        Mode?: string
        RW?: boolean
        IsAnonymous?: boolean
      }[]
    | null
  State?: {
    ExitCode?: number
    OOMKilled?: boolean
    Error?: string
    Started?: number
    Finished?: number
    RestartCount?: number
    HasBeenStartedBefore?: boolean
    HasBeenManuallyStopped?: boolean
  } | null
  Layer?: string
  Logs?: string[] | null
}

const CONTAINER: Shape = {
  ...CONTAINER_BODY,
  Inherited: {
    Id: 'string',
    Image: 'string',
    Created: 'float',
    Mounts: [
      {
        Type: 'string',
        Name: 'string',
        Source: 'string',
        Destination: 'string',
        Mode: 'string',
        RW: 'boolean',
        IsAnonymous: 'boolean',
      },
    ],
    State: {
      ExitCode: 'int32',
      OOMKilled: 'boolean',
      Error: 'string',
      Started: 'float',
      Finished: 'float',
      RestartCount: 'int32',
      HasBeenStartedBefore: 'boolean',
      HasBeenManuallyStopped: 'boolean',
    },
    Layer: 'string',
    Logs: 'string[]',
  },
}

/**
 * Checks that the daemon sees the path that the client has named. The client may be on another host, or in a mount
 * namespace of its own.
 */
async function checkPath(field: string, path = ''): Promise<string> {
  const found = isAbsolute(path) && (await stat(path).catch(() => null))
  if (!found)
    throw invalid('noSuchPath', `${field}: the daemon does not find "${path}": it copies from paths of its own host`, {
      path,
    })
  return path
}

function checkId(field: string, id = ''): string {
  if (!/^[0-9a-f]{64}$/.test(id)) throw invalid('badId', `${field}: "${id}" is not 64 hexadecimal digits`)
  return id
}

async function inheritedOf(i: Inherited): Promise<MigratedContainer> {
  const { State: s } = i
  for (const log of i.Logs ?? []) await checkPath('container.Inherited.Logs', log)
  return {
    id: checkId('container.Inherited.Id', i.Id),
    image: i.Image ?? '',
    createdMs: i.Created ?? 0,
    mounts: (i.Mounts ?? []).map((m) => ({
      type: m.Type === 'bind' ? 'bind' : 'volume',
      name: m.Name ?? '',
      source: m.Source ?? '',
      destination: m.Destination ?? '',
      mode: m.Mode ?? '',
      rw: m.RW ?? true,
      isAnonymous: m.IsAnonymous ?? false,
    })),
    state: {
      exitCode: s?.ExitCode ?? 0,
      oomKilled: s?.OOMKilled ?? false,
      error: s?.Error ?? '',
      startedAtMs: s?.Started ?? 0,
      finishedAtMs: s?.Finished ?? 0,
      restartCount: s?.RestartCount ?? 0,
      hasBeenStartedBefore: s?.HasBeenStartedBefore ?? false,
      hasBeenManuallyStopped: s?.HasBeenManuallyStopped ?? false,
    },
    layer: await checkPath('container.Inherited.Layer', i.Layer),
    logs: i.Logs ?? [],
  }
}

/**
 * Shoal's own calls for taking over the objects of another engine on this host. They are like the Engine API's, but
 * also have the object's identity, its past, and directories that its data are copied from. Whoever may talk to the
 * daemon can have any file of the host mounted anyway, so these calls give away nothing more. Times are in ms.
 */
export function registerMigrate(app: FastifyInstance, m: ApiModules): void {
  const { images, volumes, networks, containers, events } = m.engine

  app.post('/shoal/images/recognise', async (request, reply) => {
    const { Layers } = object<{ Layers?: KnownLayer[] | null }>(request.body, KNOWN, 'images')
    for (const [i, l] of (Layers ?? []).entries())
      for (const field of ['DiffId', 'Digest'] as const)
        if (!/^sha256:[0-9a-f]{64}$/.test(l[field] ?? ''))
          throw invalid('badDigest', `images.Layers[${i}].${field}: "${l[field]}" is not a digest`)
    await images.addLayerAliases(
      (Layers ?? []).map((l) => ({ diffId: l.DiffId!, digest: l.Digest!, repository: l.Repository ?? '' })),
    )
    return reply.code(204).send()
  })

  app.post('/shoal/networks/create', async (request, reply) => {
    const b = object<CreateBody & { Id?: string }>(request.body, { ...CREATE, Id: 'string' }, 'network')
    const n = await networks.createNetwork(localSpec(b, b.Driver || 'bridge'), false, checkId('network.Id', b.Id))
    events.publish(networkEvent('create', n))
    reply.code(201)
    return { Id: n.id, Warning: '' }
  })

  app.post('/shoal/volumes/create', async (request, reply) => {
    const b = object<VolumeBody>(request.body, VOLUME, 'volume')
    const { Name: name } = b
    if (!name) throw invalid('nameMissing', 'volume.Name: name the volume')
    const data = b.Data ? await checkPath('volume.Data', b.Data) : null
    return progress(request, reply, async (onProgress, signal) => {
      await volumes.create({
        name,
        driver: b.Driver || 'local',
        ...(b.DriverOpts ? { options: b.DriverOpts } : {}),
        ...(b.Labels ? { labels: b.Labels } : {}),
        inherited: {
          createdMs: b.Created ?? 0,
          isAnonymous: b.IsAnonymous ?? false,
          engine: b.Engine ?? '',
          data,
          isStaged: b.Staged ?? false,
          signal,
          onBytes: (current) => onProgress({ status: 'Copying', id: name, progressDetail: { current } }),
        },
      })
    })
  })

  app.post('/shoal/containers/create', async (request, reply) => {
    const b = object<CreateContainerBody & { Inherited?: Inherited | null }>(request.body, CONTAINER, 'container')
    const { Inherited: past, ...body } = b
    const inherited = await inheritedOf(past ?? {})
    return progress(request, reply, async (onProgress, signal) => {
      const onBytes = (current: number): void =>
        onProgress({ status: 'Copying', id: inherited.id, progressDetail: { current } })
      await containers.create(body, {
        name: text(request.query as Query, 'name'),
        inherited: { ...inherited, signal, onBytes },
      })
    })
  })

  /** Reports what of a container's configuration cannot work here, before anything is made. */
  app.post('/shoal/containers/check', async (request, reply) => {
    await containers.checkMigrated(object<CreateContainerBody>(request.body, CONTAINER_BODY, 'container'))
    return reply.code(204).send()
  })
}
