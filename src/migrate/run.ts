import { Readable } from 'node:stream'
import { invalid } from '../common/errors.js'
import type { Digest, Present } from './contract.js'
import { type Api, containerBody, knownBody, networkBody, volumeBody } from './daemon-api.js'
import { keyOf, type ShoalState, type Step } from './step.js'

/** What was sent so far. It grows with each image. */
interface Sent extends Present {
  readonly images: Set<Digest>
  readonly layers: Set<Digest>
  readonly blobs: Set<Digest>
}

/** How to execute a plan. */
export interface RunOptions {
  readonly engine: string
  readonly state: ShoalState
  /** Called before each step. Throws if the other engine was started meanwhile. */
  readonly check: () => Promise<void>
  readonly onBegin: (step: Step) => void
  /** Gets the number of bytes so far. */
  readonly onBytes: (step: Step, bytes: number) => void
  /** `reason` says why the step failed; null if it did not. */
  readonly onEnd: (step: Step, reason: string | null) => void
}

/**
 * Executes a plan, one object after another. Each is migrated completely or not at all. If one fails, this is
 * reported, what needs it is skipped, and the others continue. Returns how many were not migrated.
 */
export async function runPlan(api: Api, steps: readonly Step[], o: RunOptions): Promise<number> {
  /** The names of failed objects by key. */
  const failed = new Map<string, string>()
  const present: Sent = {
    images: new Set(o.state.images.keys()),
    layers: new Set(o.state.layers),
    blobs: new Set(),
  }
  for (const step of steps) {
    if (step.action !== 'take') continue
    await o.check()
    o.onBegin(step)
    const lacks = step.needs.flatMap((key) => failed.get(key) ?? [])[0]
    const reason = lacks ? `${lacks} could not be taken over` : await migrateObject(api, step, present, o)
    if (reason !== null) failed.set(keyOfStep(step), `its ${step.kind.slice(0, -1)} ${step.name}`)
    o.onEnd(step, reason)
  }
  return failed.size
}

function keyOfStep(s: Step): string {
  switch (s.kind) {
    case 'images':
      return keyOf('images', s.image.id)
    case 'containers':
      return keyOf('containers', s.container.id)
    default:
      return keyOf(s.kind, s.name)
  }
}

/** Migrates one object. Returns null, or the reason why it failed. */
async function migrateObject(api: Api, step: Step, present: Sent, o: RunOptions): Promise<string | null> {
  const onBytes = (bytes: number): void => o.onBytes(step, bytes)
  try {
    if (step.kind === 'images') await loadImage(api, step, present, onBytes)
    else if (step.kind === 'networks') await api.post('/shoal/networks/create', { body: networkBody(step.network) })
    else if (step.kind === 'volumes')
      await readProgress(
        await api.stream('POST', '/shoal/volumes/create', { body: volumeBody(step.volume, o.engine) }),
        onBytes,
      )
    else
      await readProgress(
        await api.stream('POST', '/shoal/containers/create', {
          query: { name: step.container.name },
          body: containerBody(step.container),
        }),
        onBytes,
      )
    return null
  } catch (e) {
    return (e as Error).message.replace('Error response from daemon: ', '')
  }
}

async function loadImage(
  api: Api,
  { image }: Step & { readonly kind: 'images' },
  present: Sent,
  onBytes: (bytes: number) => void,
): Promise<void> {
  // This comes first, so that images that Shoal already has become known too.
  if (image.known.length > 0) await api.post('/shoal/images/recognise', { body: knownBody(image.known) })
  const archive = await image.archive(present)
  let broken: unknown = null
  async function* counted(): AsyncGenerator<Uint8Array> {
    let bytes = 0
    try {
      for await (const chunk of archive.tar) {
        yield chunk
        bytes += chunk.length
        onBytes(bytes)
      }
    } catch (e) {
      // A request would never end if its body fails, so it is cut off. The engine then refuses it, but the reason is
      // this error.
      broken = e
    }
  }
  const response = await api.stream('POST', '/images/load', {
    stream: Readable.from(counted(), { objectMode: false }),
    headers: { 'Content-Type': 'application/x-tar' },
  })
  try {
    await readProgress(response, () => {})
  } catch (e) {
    throw broken ?? e
  }
  present.images.add(image.id)
  for (const l of image.layers) {
    present.layers.add(l.chainId)
    if (l.blob) present.blobs.add(l.blob)
  }
}

/** Reads a response stream of JSON messages to its end. */
async function readProgress(response: Readable, onBytes: (bytes: number) => void): Promise<void> {
  let rest = ''
  for await (const chunk of response.setEncoding('utf8')) {
    const lines = (rest + (chunk as string)).split('\n')
    rest = lines.pop()!
    for (const line of lines) {
      if (line.trim() === '') continue
      const m = JSON.parse(line) as { error?: string; progressDetail?: { current?: number } }
      if (m.error) throw invalid('refused', m.error)
      if (m.progressDetail?.current) onBytes(m.progressDetail.current)
    }
  }
}
