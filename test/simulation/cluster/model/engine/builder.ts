// Builds of one stage. As with BuildKit, a host that has run the same steps on the same files gives the same image.
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import type { Builder, BuildRequest } from '../../../../../src/build/index.js'
import { digestOf, invalid, isKind, rfc3339 } from '../../../../../src/common/index.js'
import { parseConfig } from '../../../../../src/runtime/image/config.js'
import { installCreated, targetReference } from '../../../../../src/runtime/image/create.js'
import { chooseManifest } from '../../../../../src/runtime/image/pull.js'
import {
  applyChanges,
  type Digest,
  type ImageConfig,
  type LocalImageService,
  MEDIA,
  parseReference,
  withDefaultTag,
} from '../../../../../src/runtime/index.js'
import type { Host } from '../host.js'
import type { Process } from '../process.js'
import { partialModel, unmodelled } from '../unmodelled.js'
import { unpackedLayer } from './images.js'
import { readTar, type TarEntry, writeTar } from './layers.js'
import { PLATFORM } from './registry.js'

/** How long a build takes without the cache. */
const BUILD_MS = 3000
const CONFIG_INSTRUCTIONS = /^(CMD|ENTRYPOINT|ENV|EXPOSE|LABEL|STOPSIGNAL|USER|VOLUME|WORKDIR)$/

/** What the instructions so far have given. */
interface Stage {
  config: ImageConfig['config']
  readonly layers: Buffer[]
}

export function createBuilder(host: Host, process: Process, images: LocalImageService): Builder {
  const { sim, imageDisk } = host
  const { store } = images

  /** A base from a registry gets no name on the host. */
  async function baseOf(name: string, pulls: boolean, signal: AbortSignal): Promise<Stage> {
    if (name === 'scratch') return { config: {}, layers: [] }
    const local = await images.get(name).catch((e: unknown) => (isKind(e, 'notFound') ? null : Promise.reject(e)))
    if (local && !pulls) {
      const layers = store.db.images.get(local.id)!.blobs.map(({ digest }) => imageDisk.blobs.get(digest)!)
      return { config: local.config.config, layers }
    }
    const reference = withDefaultTag(parseReference(name))
    const source = sim.registry.open(host, process, reference)
    const { manifest } = await chooseManifest(store, source, reference, PLATFORM, signal)
    const layers = await Promise.all(manifest.layers.map(async (layer) => buffer(await source.blob(layer, 0))))
    return { config: parseConfig(await source.smallBlob(manifest.config)).config, layers }
  }

  async function build(request: BuildRequest, { onMessage, signal }: Parameters<Builder['build']>[1]): Promise<Digest> {
    const context = await readTar(await buffer(request.body))
    const path = request.dockerfile || 'Dockerfile'
    const dockerfile = context.find(({ name }) => name === posix.resolve('/', path))
    if (!dockerfile) throw invalid('noDockerfile', `Cannot locate specified Dockerfile: ${path}`)
    const lines = String(dockerfile.data).match(/^[^#\s].*/gm) ?? []
    let stage: Stage | null = null
    for (const line of lines) {
      const [instruction = '', ...words] = line.trim().split(/\s+/)
      onMessage({ stream: `Step: ${line}\n` })
      if (instruction === 'FROM' && !stage) stage = await baseOf(words[0]!, request.pull, signal)
      else if (instruction === 'COPY' && stage && words.length === 2)
        stage.layers.push(writeTar(copied(context, words[0]!, words[1]!, stage.config?.WorkingDir || '/')))
      else if (CONFIG_INSTRUCTIONS.test(instruction) && stage) stage.config = applyChanges(stage.config ?? {}, [line])
      else if (line.trim() === 'RUN false') throw invalid('commandFailed', `${line} has failed`, { exitCode: 1 })
      else if (instruction !== 'RUN') unmodelled(sim, `the instruction "${line}"`)
    }
    if (!stage) throw invalid('emptyDockerfile', 'the Dockerfile cannot be empty')
    const { layers, config } = stage
    const key = digestOf(Buffer.concat([Buffer.from(JSON.stringify([lines, request.buildArgs])), ...layers]))
    if (request.noCache || !imageDisk.buildCache.has(key)) {
      await process.sleep(BUILD_MS, signal)
      imageDisk.buildCache.set(key, rfc3339(process.now()))
    }
    const id = await store.leased(async (lease) => {
      await lease.pin(...layers.map(digestOf))
      for (const layer of layers) await store.blobs.put(layer)
      return installCreated(store, lease, {
        config: {
          ...{ ...PLATFORM, created: imageDisk.buildCache.get(key)! },
          config: { ...config, Labels: { ...config?.Labels, ...request.labels } },
          rootfs: { type: 'layers', diff_ids: layers.map((layer) => unpackedLayer(layer).result.diffId) },
        },
        blobs: layers.map((layer) => ({ mediaType: MEDIA.dockerLayer, digest: digestOf(layer), size: layer.length })),
        unpack: async (i) => unpackedLayer(layers[i]!),
        ...{ names: request.tags.map(targetReference), isTagged: true, isMadeHere: true },
      })
    })
    onMessage({ aux: { ID: id } })
    return id
  }

  return partialModel<Builder>(sim, 'builder', { build })
}

/** The entries that a COPY adds: a file, or the contents of a directory. */
function copied(context: readonly TarEntry[], source: string, destination: string, workingDir: string): TarEntry[] {
  const [from, to] = [posix.resolve('/', source), posix.resolve(workingDir, destination)]
  const found = context.filter(({ name }) => from === '/' || name === from || name.startsWith(`${from}/`))
  if (found.length === 0)
    throw invalid('noSource', `COPY failed: file not found in build context or excluded by .dockerignore: ${source}`)
  const isIntoDirectory = found[0]!.name === from && found[0]!.type === 'file' && /[/.]$/.test(destination)
  const base = isIntoDirectory ? posix.dirname(from) : from
  return found
    .map((entry) => ({ ...entry, uid: 0, gid: 0, name: posix.join(to, posix.relative(base, entry.name)) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}
