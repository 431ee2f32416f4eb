// A node's side of volume-sources.ts, which managers reach through a tunnel.

import { finished } from 'node:stream/promises'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { conflict, invalid, isOutOfSpace, notFound, SIZE_LABEL, STACK_LABEL } from '../../common/index.js'
import { isPartName } from '../../common/rules/source-files.js'
import { isVersionId } from '../../common/rules/source-label.js'
import type { VersionInfo, VersionParts } from '../../common/rules/volume-source.js'
import type { VersionReference, VolumeRecord } from '../../runtime/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { progress } from '../progress.js'
import { bool, type Query, text } from '../query.js'
import { bodyOf } from '../streams.js'
import { unusedHostPath } from './node-host-paths.js'

type P = { Params: { name: string; id: string } }
/** An import copies a container's mount or a path of this host, or installs the upload of another host's path. */
type Body = Partial<
  VersionInfo &
    VersionParts &
    Record<'Container' | 'Destination' | 'HostPath', string> & {
      IsReceived: boolean
      ReadParts: string[]
      TrackedFiles: string[]
    }
>

const BODY = {
  Digest: 'string',
  FileName: 'string',
  Origin: 'string',
  LocalFingerprint: 'string',
  Permissions: 'string',
  IsData: 'boolean',
  Replaces: 'boolean',
  Container: 'string',
  Destination: 'string',
  HostPath: 'string',
  IsReceived: 'boolean',
  Parts: 'string[]',
  RemovedParts: 'string[]',
  TrackedParts: 'string[]',
  ReadParts: 'string[]',
  TrackedFiles: 'string[]',
} as const
/** A version's record has to fit into an extended attribute. */
const INFO_BYTES_MAX = 2048

/** Registers the routes that inspect and fill this node's volumes. */
export function registerNodeVolumeSources(app: FastifyInstance, m: ApiModules): void {
  const { volumes, containers } = m.engine

  app.get<P>('/shoal/node/volume-sources/:name', async ({ params, query }) =>
    volumes.sources.inspect((await swarmVolume(m, params.name)).name, { listsFiles: bool(query as Query, 'files') }),
  )

  app.post<P>('/shoal/node/volume-sources/:name/parts', async ({ params, body }) => {
    const { Parts: names = [], ReadParts } = object<Body>(body, BODY, 'version')
    checkPartNames(names.filter((name) => name !== ''))
    return {
      Parts: await volumes.sources.describe((await swarmVolume(m, params.name)).name, names, new Set(ReadParts)),
    }
  })

  app.put<P>('/shoal/node/volume-sources/:name/:id', (request) => receiveUpload(m, request))

  app.post<P>('/shoal/node/volume-sources/:name/:id/commit', async (request) => {
    const body = object<Body>(request.body, BODY, 'version')
    const info = versionInfo(body)
    const parts = { Parts: body.Parts ?? [], RemovedParts: body.RemovedParts ?? [], TrackedParts: body.TrackedParts }
    const names = [...parts.Parts, ...parts.RemovedParts]
    checkPartNames(names)
    await withVersion(m, request, (version) =>
      names.length > 0
        ? volumes.sources.commitParts(version, info, parts)
        : volumes.sources.commit(version, info, body.TrackedFiles),
    )
    return {}
  })

  app.post<P>('/shoal/node/volume-sources/:name/:id/import', (request, reply) => {
    const body = object<Body>(request.body, BODY, 'version')
    return progress(request, reply, (onProgress, signal) =>
      withVersion(m, request, async (version, volume) => {
        const onBytes = (current: number): void => onProgress({ status: 'Copying', progressDetail: { current } })
        if (body.HostPath || body.IsReceived) {
          const source = body.HostPath && { path: unusedHostPath(m, body.HostPath), startedMs: 0, signal, onBytes }
          onBytes(0)
          if (source) await volumes.sources.import(version, source, versionInfo(body))
          else await volumes.sources.importReceived(version, versionInfo(body))
          return volumes.sources.releaseReplacedData(version.name)
        }
        const { name, config, mounts, state } = containers.get(body.Container ?? '')
        const mount = mounts.find(({ destination }) => destination === body.Destination)
        const project = config.Labels?.[COMPOSE_PROJECT_LABEL]
        if (!mount || !project || project !== volume.labels?.[STACK_LABEL])
          throw notFound('noSuchMount', `container ${name} has no such mount, or belongs to another project`)
        if (state.pid !== 0) throw conflict('containerRunning', `container ${name} is running again: stop it`)
        // Sends the response's headers, so that the client can cancel the copy.
        onBytes(0)
        const path = (mount.type === 'bind' && m.hostPath?.(mount.source)) || mount.source
        const source = { path, startedMs: state.startedAtMs, signal, onBytes }
        return volumes.sources.import(version, source, versionInfo(body))
      }),
    )
  })
}

/** Unpacks a request's body as a version of a volume of this node. */
export async function receiveUpload(m: ApiModules, request: FastifyRequest<P>): Promise<object> {
  const body = bodyOf(request)
  try {
    await withVersion(m, request, (version) =>
      m.engine.volumes.sources.receive(version, body.iterator({ destroyOnReturn: false })),
    )
  } finally {
    // A client that is still sending reads no error. One that has gone needs none.
    await finished(body.on('data', () => {}).resume()).catch(() => {})
  }
  return {}
}

/** Returns a volume of the swarm. The node's other volumes are not the managers'. */
async function swarmVolume(m: ApiModules, name: string): Promise<VolumeRecord> {
  const record = await m.engine.volumes.get(name)
  if (record.cluster) return record
  throw conflict('volumeWithoutHome', `volume ${name} has no home: run \`shoal volume adopt ${name} NODE\``)
}

/** Runs a write to the version that a request names, and explains a full disk. */
async function withVersion(
  m: ApiModules,
  { params: { name, id }, query }: FastifyRequest<P>,
  write: (reference: VersionReference, volume: VolumeRecord) => Promise<void>,
): Promise<void> {
  if (!isVersionId(id)) throw invalid('badVersion', 'a version id has 16 hexadecimal digits')
  const volume = await swarmVolume(m, name)
  const owner = { volumeId: text(query as Query, 'volumeId'), generation: Number(text(query as Query, 'generation')) }
  await write({ name, id, owner }, volume).catch((caught: unknown) => {
    if (!isOutOfSpace(caught)) throw caught
    const remedy = volume.labels?.[SIZE_LABEL]
      ? `first deploy a larger ${SIZE_LABEL} without this copy`
      : 'free some space on that host'
    throw conflict('noSpace', `no space is left for volume ${name}: ${remedy}`)
  })
}

function checkPartNames(names: readonly string[]): void {
  const wrong = names.find((name) => !isPartName(name))
  if (wrong !== undefined) throw invalid('badBody', `version.Parts: "${wrong}" is not a relative path in the volume`)
}

function versionInfo(body: Body): VersionInfo {
  const info = {
    Digest: body.Digest ?? '',
    FileName: body.FileName ?? '',
    Origin: body.Origin ?? '',
    LocalFingerprint: body.LocalFingerprint ?? '',
    Permissions: body.Permissions ?? '',
    IsData: body.IsData ?? false,
    Replaces: body.Replaces ?? false,
  }
  if (Buffer.byteLength(JSON.stringify(info)) > INFO_BYTES_MAX)
    throw invalid('badBody', `version: the fields have more than ${INFO_BYTES_MAX} bytes`)
  return info
}
