// Changes of a service's specification that the commands and the dashboard both make.

import { normalArch } from '../architecture.js'
import { Exit } from '../exit.js'
import type { CallOptions, EngineClient } from './engine-client.js'
import type { NodeJson } from './node.js'
import type { ServiceSpecJson } from './service-spec.js'

/** Adds the tag `latest` to a reference without a tag or digest. */
export const tagged = (image: string): string =>
  image.includes('@') || image.lastIndexOf(':') > image.lastIndexOf('/') ? image : `${image}:latest`

/** An entry of a service's `Placement.Platforms`. */
export interface PlatformJson {
  readonly Architecture: string
  readonly OS: string
}

/** What the engine has resolved an image's name to. */
export interface ImageDigest {
  readonly digest: string
  readonly platforms: PlatformJson[]
  /** Why it may not be the image that the registry has under the name. */
  readonly warning: string | undefined
  /** The registry has failed, and this is what a node has pulled earlier. */
  readonly isCached: boolean
  /** It was built or loaded on a node, and is in no registry. */
  readonly isBuilt?: true
  /** The stack that it was built for. */
  readonly stack?: string
  /** Set if a node that does not answer may have a later build: its name, and when this image got the name. */
  readonly unconfirmed?: { readonly Node: string; readonly TaggedAt: string }
}

/** `headers` have the login for a private image. @throws ApiError if neither a registry nor a node has the image */
export async function imageDigest(
  engine: Pick<EngineClient, 'get'>,
  name: string,
  headers: CallOptions['headers'],
): Promise<ImageDigest> {
  const d = await engine.get<{
    Descriptor: { digest: string }
    Platforms: { architecture: string; os: string }[] | null
    Warning?: string
    Cached?: boolean
    Built?: boolean
    Stack?: string
    Unconfirmed?: ImageDigest['unconfirmed']
  }>(`/distribution/${name}/json`, undefined, headers)
  return {
    digest: d.Descriptor.digest,
    platforms: (d.Platforms ?? []).map((p) => ({ Architecture: p.architecture, OS: p.os })),
    warning: d.Warning,
    isCached: d.Cached ?? false,
    ...(d.Built && { isBuilt: true }),
    ...(d.Stack && { stack: d.Stack }),
    ...(d.Unconfirmed && { unconfirmed: d.Unconfirmed }),
  }
}

/** Pins the image to its digest, so that all nodes run the same one. Falls back to the tag, with a warning. */
export async function pinImage(
  engine: EngineClient,
  image: string,
  headers?: CallOptions['headers'],
): Promise<{ image: string; platforms: PlatformJson[]; warning?: string }> {
  if (image.includes('@')) return { image, platforms: await imagePlatforms(engine, image, headers) }
  const name = tagged(image)
  try {
    const { digest, platforms, unconfirmed, ...found } = await imageDigest(engine, name, headers)
    const warning =
      found.warning ??
      (unconfirmed &&
        `node ${unconfirmed.Node} does not answer, and may have a later build of ${name} than that of ${unconfirmed.TaggedAt}`)
    return { image: `${name}@${digest}`, platforms, ...(warning && { warning }) }
  } catch {
    const warning = `image ${name} could not be accessed on a registry to record\nits digest. Each node will access ${name} independently,\npossibly leading to different nodes running different\nversions of the image.`
    return { image: name, platforms: [], warning }
  }
}

/** Whether one of the platforms has the architecture. */
export const hasArchitecture = (platforms: readonly PlatformJson[], architecture: string): boolean =>
  platforms.some(({ Architecture }) => normalArch(Architecture) === normalArch(architecture))

/** Looks up the platforms to which an image restricts its tasks. Empty if the lookup fails, or if no node has any of them. */
export async function imagePlatforms(
  engine: Pick<EngineClient, 'get'>,
  image: string,
  headers?: CallOptions['headers'],
): Promise<PlatformJson[]> {
  const found = await imageDigest(engine, image, headers).catch(() => null)
  return found && (await runsNatively(engine, found.platforms)) ? found.platforms : []
}

/** Whether a node has one of the platforms. Otherwise the service may rely on an emulator, which a restriction would rule out. */
async function runsNatively(engine: Pick<EngineClient, 'get'>, platforms: readonly PlatformJson[]): Promise<boolean> {
  if (platforms.length === 0) return false
  // A deployer may not list nodes.
  const nodes = await engine.get<NodeJson[]>('/nodes').catch(() => null)
  if (!Array.isArray(nodes)) return true
  return nodes.some((node) => hasArchitecture(platforms, node.Description?.Platform?.Architecture ?? ''))
}

/** Returns the platforms that a service gets in an update of its image; null if it keeps those that it has. */
export async function updatedPlatforms(
  engine: Pick<EngineClient, 'get'>,
  { TaskTemplate }: ServiceSpecJson,
  { image, platforms }: { readonly image: string; readonly platforms: PlatformJson[] },
): Promise<PlatformJson[] | null> {
  if (!TaskTemplate?.Placement?.Platforms?.length) return (await runsNatively(engine, platforms)) ? platforms : null
  return platforms.length > 0 && image !== TaskTemplate.ContainerSpec?.Image ? platforms : null
}

/** Sets the number of replicas, or of a job's completions. */
export function scaleSpec(spec: { Mode?: unknown }, replicas: number): void {
  const m = spec.Mode as { Replicated?: { Replicas?: number }; ReplicatedJob?: { TotalCompletions?: number } }
  if (m.Replicated) spec.Mode = { Replicated: { Replicas: replicas } }
  else if (m.ReplicatedJob) spec.Mode = { ReplicatedJob: { ...m.ReplicatedJob, TotalCompletions: replicas } }
  else throw new Exit(1, 'scale can only be used with replicated or replicated-job mode')
}
