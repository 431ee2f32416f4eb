import {
  type ImageExport,
  type ImageMember,
  platformText,
  type Solved,
  type Solver,
  type WrittenImage,
} from '../../build/index.js'
import { invalid, unimplemented } from '../../common/index.js'
import { type Digest, type LayerTool, parseReference, withDefaultTag } from '../../runtime/index.js'
import type { SessionClient } from '../client/session-client.js'
import type { ExporterRequest } from '../contract.js'
import { booleanAttribute, type ImageOptions, imageOptions } from './image-options.js'
import type { InternalStep, InternalSteps } from './internal-steps.js'

/** What exports need of the build and the engine. */
export interface ExportDeps {
  readonly solver: Solver
  readonly client: SessionClient
  readonly steps: InternalSteps
  readonly tool: LayerTool
  readonly signal: AbortSignal
  readonly hasInlineCache: boolean
}

/** What a build produced, with one member for each platform. */
export interface BuiltOutcome {
  readonly members: readonly ImageMember[]
  readonly isIndex: boolean
}

/** The exporter's response, with the keys that clients expect. */
export type ExporterResponse = Readonly<Record<string, string>>

/** The names in full form: "docker.io/library/app:latest". */
const fullNames = (names: readonly string[]): string[] =>
  names.map((name) => {
    const { domain, path, tag, digest } = withDefaultTag(parseReference(name))
    return `${domain}/${path}${tag ? `:${tag}` : `@${digest}`}`
  })

/**
 * Exports a result to where the client wants it. `index` is the exporter's position among the client's exporters.
 *
 * @throws unimplemented `exporter`, invalid `badOutput`
 */
export async function exportResult(
  built: BuiltOutcome,
  { type, attributes }: ExporterRequest,
  index: number,
  o: ExportDeps,
): Promise<ExporterResponse> {
  switch (type) {
    // Clients call the store of the engine that they are connected to "moby".
    case 'moby':
    case 'image':
      return withImage(built, attributes, o, (image) => exportImage(image, o))
    case 'oci':
    case 'docker':
      return withImage(built, attributes, o, (image) => exportArchive(image, { type, attributes }, index, o))
    case 'local':
    case 'tar':
      return exportFiles(built, { type, attributes }, index, o)
    default:
      throw unimplemented(
        'exporter',
        `there is no exporter "${type}" here: use image, oci, docker, local, tar or cacheonly`,
      )
  }
}

interface ImageRequest extends BuiltOutcome {
  readonly options: ImageOptions
  readonly names: readonly string[]
}

/** The members as they go into the image, with times limited by SOURCE_DATE_EPOCH. */
async function withImage(
  built: BuiltOutcome,
  attributes: ExporterRequest['attributes'],
  { solver }: ExportDeps,
  fn: (image: ImageRequest) => Promise<ExporterResponse>,
): Promise<ExporterResponse> {
  const options = imageOptions(attributes)
  const clamped: Solved[] = []
  try {
    const members = await Promise.all(
      built.members.map(async (m): Promise<ImageMember> => {
        const epoch = options.epoch ?? m.solved.plan.epoch
        if (epoch === undefined) return m
        const solved = await solver.outputs.clamp(m.solved, epoch, options.isClamped)
        clamped.push(solved)
        return { ...m, solved }
      }),
    )
    return await fn({ ...built, members, options, names: fullNames(options.names) })
  } finally {
    for (const solved of clamped) solved.release()
  }
}

/** Writes the image, passes it to `fn` and releases it. */
async function withWrittenImage(
  { members, isIndex, options, names }: ImageRequest,
  step: InternalStep,
  o: ExportDeps,
  fn: (image: WrittenImage) => Promise<ExporterResponse>,
): Promise<ExporterResponse> {
  const format = { ...options.format, isIndex, hasInlineCache: o.hasInlineCache }
  const onStatus = (text: string, isDone: boolean): void => step.status(text, 0, isDone)
  const image = await o.solver.outputs.write(members, { format, names, onStatus, signal: o.signal })
  const { mediaType, digest, size, annotations } = image.top
  const descriptor = Buffer.from(JSON.stringify({ mediaType, digest, size, ...(annotations ? { annotations } : {}) }))
  try {
    return {
      'containerimage.digest': digest,
      'containerimage.config.digest': image.id,
      'containerimage.descriptor': descriptor.toString('base64'),
      ...(names.length > 0 ? { 'image.name': names.join(',') } : {}),
      ...(await fn(image)),
    }
  } finally {
    await image.release()
  }
}

/** Puts the image into this engine's store, and pushes it if that was asked. */
async function exportImage(image: ImageRequest, o: ExportDeps): Promise<ExporterResponse> {
  const { members, names, options } = image
  const [only] = members
  if (options.isPushed && names.length === 0) throw invalid('badOutput', 'tag is needed when pushing to registry')
  if (members.length === 1 && !image.isIndex && !only!.attest && !options.isSpecial) {
    const wanted: ImageExport = { names, epoch: only!.solved.plan.epoch ?? null, hasInlineCache: o.hasInlineCache }
    const { id } = await o.solver.exportImage(only!.solved, wanted, o.steps.progress)
    const pushed = options.isPushed ? await push(names, o) : null
    return {
      'containerimage.digest': pushed ?? id,
      'containerimage.config.digest': id,
      ...(names.length > 0 ? { 'image.name': names.join(',') } : {}),
    }
  }
  return o.steps.run('exporting to image', (step) =>
    withWrittenImage(image, step, o, async (all): Promise<ExporterResponse> => {
      const { id } = await o.solver.outputs.name(all, names)
      for (const name of names) step.status(`naming to ${name}`, 0, true)
      if (names.length === 0 && members.length > 1)
        step.warn('only one platform is kept of an image without a name: give it one with -t')
      if (options.isPushed) await push(names, o)
      // Programs run what they have just built by this id.
      return options.isPushed ? {} : { 'containerimage.digest': id }
    }),
  )
}

async function push(names: readonly string[], o: ExportDeps): Promise<Digest | null> {
  let digest: Digest | null = null
  for (const name of names)
    await o.steps.run(`pushing ${name}`, async (step) => {
      const auth = await o.client.credentials(parseReference(name).domain)
      const onStatus = (text: string, isDone: boolean): void => step.status(text, 0, isDone)
      digest = (await o.solver.outputs.push(name, { auth, onStatus, signal: o.signal })) ?? digest
    })
  return digest
}

/**
 * Exports an OCI image layout: one file, or with `tar=false` blobs in a directory of the client, which writes the
 * index.
 */
function exportArchive(
  image: ImageRequest,
  { type, attributes }: ExporterRequest,
  index: number,
  o: ExportDeps,
): Promise<ExporterResponse> {
  const isDocker = type === 'docker'
  if (isDocker && (image.isIndex || image.members.length > 1 || image.members[0]!.attest))
    throw invalid('badOutput', 'type=docker does not support multiple platforms or attestations: use type=oci')
  const { outputs } = o.solver
  return o.steps.run(`exporting to ${type} image format`, (step) =>
    withWrittenImage(image, step, o, async (all) => {
      if (booleanAttribute(attributes, 'tar', true)) {
        step.status('sending tarball', 0)
        await o.client.sendFile(index, outputs.archive(all, { names: image.names, isDocker }), o.signal)
        step.status('sending tarball', 0, true)
        return {}
      }
      const store = o.client.contentStore('export')
      for (const part of all.parts) await store.write(part, () => outputs.read(part))
      return {}
    }),
  )
}

/** The directory for one platform's files: "linux_arm64". */
const platformDir = ({ platform }: ImageMember): string => platformText(platform).replaceAll('/', '_')

/** Exports only the files. Multiple platforms get a directory each. */
async function exportFiles(
  { members, isIndex }: BuiltOutcome,
  { type, attributes }: ExporterRequest,
  index: number,
  o: ExportDeps,
): Promise<ExporterResponse> {
  const isSplit = booleanAttribute(attributes, 'platform-split', isIndex || members.length > 1)
  if (!isSplit && members.length > 1)
    throw invalid('badOutput', 'platform-split=false: files of several platforms have the same names; leave it out')
  const epoch = imageOptions(attributes).epoch ?? members[0]!.solved.plan.epoch
  const files = isSplit
    ? <T>(fn: (root: string) => Promise<T>): Promise<T> =>
        o.solver.outputs.withDirectories(Object.fromEntries(members.map((m) => [platformDir(m), m.solved])), fn)
    : members[0]!.solved.withFiles
  if (type === 'local')
    return o.steps.run('exporting to client directory', (step) =>
      files(async (root) => {
        let bytes = 0
        const onBytes = (n: number): void => {
          bytes += n
          step.status('copying files', bytes)
        }
        await o.client.sendTree(index, root, o.signal, onBytes, epoch === undefined ? null : epoch * 1e9)
        step.status('copying files', bytes, true)
        return {}
      }),
    )
  return o.steps.run('exporting to client tarball', (step) =>
    files(async (root) => {
      step.status('sending tarball', 0)
      const times = epoch === undefined ? [] : ['--oldest', String(epoch), '--newest', String(epoch)]
      const packer = o.tool.start('pack', ['--root', root, ...times])
      packer.stdin.end()
      try {
        await Promise.all([o.client.sendFile(index, packer.stdout, o.signal), packer.done])
      } catch (caught) {
        await packer.kill()
        throw caught
      }
      step.status('sending tarball', 0, true)
      return {}
    }),
  )
}
