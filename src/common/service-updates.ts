// Changes of a service's specification that the commands and the dashboard both make.
import type { EngineClient } from './engine-client.js'
import { Exit } from './exit.js'

/** Adds the tag `latest` to a reference without a tag or digest. */
export const tagged = (image: string): string =>
  image.includes('@') || image.lastIndexOf(':') > image.lastIndexOf('/') ? image : `${image}:latest`

/** Pins the image to its digest, so that all nodes run the same one. Falls back to the tag, with a warning. */
export async function pinImage(
  engine: EngineClient,
  image: string,
): Promise<{ image: string; platforms: object[]; warning?: string }> {
  if (image.includes('@')) return { image, platforms: [] }
  const name = tagged(image)
  try {
    const d = await engine.get<{
      Descriptor: { digest: string }
      Platforms: { architecture: string; os: string }[] | null
    }>(`/distribution/${name}/json`)
    return {
      image: `${name}@${d.Descriptor.digest}`,
      platforms: (d.Platforms ?? []).map((p) => ({ Architecture: p.architecture, OS: p.os })),
    }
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
