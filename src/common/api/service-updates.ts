// Changes of a service's specification that the commands and the dashboard both make.

import { Exit } from '../exit.js'
import type { CallOptions, EngineClient } from './engine-client.js'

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
  /** The image's ID, if it was looked up by one. */
  readonly id?: string
  readonly platforms: PlatformJson[]
  /** Why it may not be the image that the registry has under the name. */
  readonly warning: string | undefined
  /** Whether the registry has failed, and the image is one that a node has pulled earlier. */
  readonly isCached: boolean
  /** Whether the image was built or loaded on a node, and is in no registry. */
  readonly isBuilt?: true
  /** Whether only a login can pull it. Only a lookup for a stack tells that. */
  readonly isPrivate?: true
  /** The stack that it was built for. */
  readonly stack?: string
  /** The project that it was built for, also if that is no stack. */
  readonly project?: string
  /** A node that does not answer and may have a later build, and the time at which this image got the name. */
  readonly unconfirmed?: { readonly Node: string; readonly TaggedAt: string }
}

/**
 * Returns the digest of an image. `headers` have the login for a private image. With `id`, it returns that image of the
 * manager, whatever the name stands for. With `stack`, the manager also tries the login that this stack's services
 * have. @throws ApiError if neither a registry nor a node has the image
 */
export async function imageDigest(
  engine: Pick<EngineClient, 'get'>,
  name: string,
  headers: CallOptions['headers'],
  query?: { readonly id: string } | { readonly stack: string },
): Promise<ImageDigest> {
  const d = await engine.get<{
    Descriptor: { digest: string }
    Platforms: { architecture: string; os: string }[] | null
    ID?: string
    Warning?: string
    Cached?: boolean
    Built?: boolean
    Private?: boolean
    Stack?: string
    Project?: string
    Unconfirmed?: ImageDigest['unconfirmed']
  }>(`/distribution/${name}/json`, query, headers)
  return {
    digest: d.Descriptor.digest,
    platforms: (d.Platforms ?? []).map((p) => ({ Architecture: p.architecture, OS: p.os })),
    warning: d.Warning,
    isCached: d.Cached ?? false,
    ...(d.ID && { id: d.ID }),
    ...(d.Built && { isBuilt: true }),
    ...(d.Private && { isPrivate: true }),
    ...(d.Stack && { stack: d.Stack }),
    ...(d.Project && { project: d.Project }),
    ...(d.Unconfirmed && { unconfirmed: d.Unconfirmed }),
  }
}

/** Pins the image to its digest, so that all nodes run the same one. Falls back to the tag, with a warning. */
export async function pinImage(
  engine: EngineClient,
  image: string,
  headers?: CallOptions['headers'],
): Promise<{ image: string; platforms: PlatformJson[]; warning?: string }> {
  if (image.includes('@')) return { image, platforms: [] }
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

/** Sets the number of replicas, or of a job's completions. */
export function scaleSpec(spec: { Mode?: unknown }, replicas: number): void {
  const m = spec.Mode as { Replicated?: { Replicas?: number }; ReplicatedJob?: { TotalCompletions?: number } }
  if (m.Replicated) spec.Mode = { Replicated: { Replicas: replicas } }
  else if (m.ReplicatedJob) spec.Mode = { ReplicatedJob: { ...m.ReplicatedJob, TotalCompletions: replicas } }
  else throw new Exit(1, 'scale can only be used with replicated or replicated-job mode')
}
