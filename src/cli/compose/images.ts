import { parseDuration } from '../../common/duration.js'
import { findImage, type Image } from '../../compose/executor/engine.js'
import { hookImages, imageOf, mountedImages, type Project, type Service } from '../../compose/index.js'
import type { Api } from '../api.js'
import { Exit, jsonObjects } from '../command.js'
import { registryAuthHeader } from '../registry-auth.js'
import { buildServices } from './build.js'
import type { Context } from './context.js'
import { Progress } from './progress.js'

/** The flags for pulling and building images. */
export interface ImageFlags {
  /** One of PULLS. "policy" leaves it to the `pull_policy` of each service. */
  readonly pull: string
  readonly build?: boolean
  readonly noBuild?: boolean
  readonly quietPull?: boolean
}

const PULLS = ['policy', 'always', 'missing', 'never', 'build']

/**
 * Pulls or builds images that are missing, or that flags and policies want again. An image with a name that can also be
 * built is looked for in its registry first, as the Compose specification demands. `images` has the existing images,
 * and gets the new ones.
 */
export async function ensureImages(
  context: Context,
  api: Api,
  p: Project,
  images: Map<string, Image>,
  f: ImageFlags,
  progress: Progress,
): Promise<void> {
  if (!PULLS.includes(f.pull))
    throw new Exit(1, `invalid --pull option ${JSON.stringify(f.pull)}: one of ${PULLS.join(', ')}`)
  const shown = f.quietPull ? new Progress(context.cli, 'quiet') : progress
  const services = Object.entries(p.services).map(([name, s]) => {
    const image = imageOf(p, name)
    const policy = policyOf(f.pull === 'policy' ? (s.pull_policy ?? 'missing') : f.pull, images.get(image), name, s)
    return { name, s, image, policy: s.build && f.build ? 'build' : policy }
  })
  // Two services may share an image, and one of them builds it.
  const builders = new Map(services.filter(({ s }) => s.build).map(({ name, image }) => [image, name]))
  const builds = new Set(services.filter(({ s, policy }) => s.build && policy === 'build').map(({ image }) => image))
  const pulls = new Map<string, Service>()
  for (const { name, s, image, policy } of services) {
    const isPresent = images.has(image)
    if (!s.image || builds.has(image) || (isPresent && policy !== 'always')) continue
    if (policy !== 'never') pulls.set(image, s)
    else if (!isPresent && !builders.has(image)) throw notLocal(image, name)
  }
  for (const { name, s, policy } of services)
    for (const image of mountedImages(s)) {
      if (builders.has(image) || (images.has(image) && policy !== 'always')) continue
      if (policy === 'never') throw notLocal(image, name)
      if (!pulls.has(image)) pulls.set(image, s)
    }
  for (const { name, s } of services)
    for (const image of hookImages(s)) {
      const policy = policyOf(f.pull === 'policy' ? (s.pull_policy ?? 'missing') : f.pull, images.get(image), name, s)
      if (builders.has(image) || pulls.has(image) || (images.has(image) && policy !== 'always')) continue
      if (policy === 'never') throw notLocal(image, name)
      pulls.set(image, { image })
    }
  const changed = new Set<string>()
  await Promise.all(
    [...pulls].map(async ([image, s]) => {
      try {
        await context.limited(() => pullImage(api, image, s.platform ?? p.platform, shown))
        changed.add(image)
      } catch (e) {
        if (!builders.has(image)) throw e
        shown.report(`Image ${image}`, 'Skipped')
      }
    }),
  )
  const isMissing = (image: string): boolean => !images.has(image) && !changed.has(image)
  const wanted = [...builders].filter(([image]) => (builds.has(image) && !f.noBuild) || isMissing(image))
  if (f.noBuild && wanted[0]) throw new Exit(1, `service "${wanted[0][1]}" needs to be built, but --no-build was given`)
  const names = wanted.map(([, name]) => name)
  await buildServices(context.cli, withSinglePlatform(p), names, { progress })
  for (const [image] of wanted) changed.add(image)
  await Promise.all(
    [...changed].map(async (name) => {
      const image = await findImage(api, name)
      if (!image) throw new Exit(1, `No such image: ${name}`)
      images.set(name, image)
    }),
  )
}

/**
 * Returns the project as `up` and `run` build it. A container has one platform, so of several `platforms` only the
 * service's is built, or else the engine's.
 */
export function withSinglePlatform(p: Project): Project {
  const reduced = (services: Project['services']): Project['services'] =>
    Object.fromEntries(
      Object.entries(services).map(([name, s]) => [
        name,
        (s.build?.platforms?.length ?? 0) > 1 ? { ...s, build: { ...s.build, platforms: [] } } : s,
      ]),
    )
  return { ...p, services: reduced(p.services), disabled: reduced(p.disabled) }
}

const notLocal = (image: string, service: string): Exit =>
  new Exit(1, `the image ${image} of service "${service}" is not available locally, and pull_policy is never`)

const AGES: Readonly<Record<string, string>> = { daily: '1d', weekly: '7d' }

/**
 * Replaces the policies daily, weekly, every_DURATION and refresh by `always` if the image was tagged longer ago than
 * that, and otherwise by `missing`.
 */
function policyOf(policy: string, image: Image | undefined, service: string, s: Service): string {
  if (['always', 'missing', 'if_not_present', 'never', 'build'].includes(policy)) return policy
  const age =
    policy === 'refresh' ? (s.pull_refresh_after ?? null) : parseDuration(AGES[policy] ?? policy.replace(/^every_/, ''))
  if (age === null)
    throw new Exit(
      1,
      `services.${service}.pull_policy: ${JSON.stringify(policy)} is not one of always, missing, never, build, daily, weekly, every_DURATION, refresh`,
    )
  const since = Date.parse(image?.Metadata?.LastTagTime ?? '')
  return since > 0 && Date.now() - since < Number(age) / 1e6 ? 'missing' : 'always'
}

export async function pullImage(
  api: Api,
  image: string,
  platform: string | undefined,
  progress: Progress,
): Promise<void> {
  progress.report(`Image ${image}`, 'Pulling')
  const stream = await api.stream('POST', '/images/create', {
    query: { fromImage: image, tag: /[:@][^/]*$/.test(image) ? '' : 'latest', platform },
    headers: registryAuthHeader(image),
  })
  await transfer(stream, image, progress)
  progress.report(`Image ${image}`, 'Pulled')
}

/** Waits until a pull or push ends. @throws Exit if it fails */
export async function transfer(stream: AsyncIterable<Buffer>, image: string, progress: Progress): Promise<void> {
  for await (const m of jsonObjects(stream)) {
    if (typeof m.error !== 'string') continue
    progress.report(`Image ${image}`, 'Error')
    throw new Exit(1, `${image}: ${m.error}`)
  }
}
