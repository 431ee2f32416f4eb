import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseDuration } from '../../common/duration.js'
import { findImage, type Image } from '../../compose/executor/engine.js'
import {
  COMPOSE_VERSION,
  type FileReference,
  hookImages,
  imageOf,
  LABEL,
  mountedImages,
  type Project,
  type Service,
} from '../../compose/index.js'
import type { Api } from '../api.js'
import { type Cli, Exit, jsonObjects } from '../command.js'
import { registryAuthHeader } from '../registry-auth.js'
import type { Context } from './context.js'
import { Progress } from './progress.js'
import { runSubcommand } from './run-subcommand.js'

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
  for (const name of inBuildOrder(p, names)) {
    const image = imageOf(p, name)
    await buildService(context.cli, p, name, images.get(image), { progress })
    changed.add(image)
  }
  await Promise.all(
    [...changed].map(async (name) => {
      const image = await findImage(api, name)
      if (!image) throw new Exit(1, `No such image: ${name}`)
      images.set(name, image)
    }),
  )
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

const flags = (name: string, values: readonly string[] = []): string[] => values.flatMap((v) => [name, v])

const SERVICE = 'service:'

/**
 * The values of --build-context. "service:NAME" stands for the image of that service, which is built before. A build that
 * pulls gets it by its ID, because it would look for the name in a registry.
 */
export function buildContexts(
  api: Api,
  p: Project,
  contexts: Readonly<Record<string, string>>,
  pulls: boolean,
): Promise<string[]> {
  return Promise.all(
    Object.entries(contexts).map(async ([key, value]) => {
      if (!value.startsWith(SERVICE)) return `${key}=${value}`
      const service = value.slice(SERVICE.length)
      const name = imageOf(p, service)
      // An ID stands for one platform only.
      const platforms = (p.services[service] ?? p.disabled[service])?.build?.platforms ?? []
      const local = pulls && platforms.length <= 1 ? await findImage(api, name) : null
      return `${key}=docker-image://${local?.Id ?? name}`
    }),
  )
}

function secretFlag(p: Project, use: FileReference): string {
  const { file, environment } = p.secrets[use.source!]!
  return `id=${use.target || use.source},${environment ? `env=${environment}` : `src=${file}`}`
}

/**
 * Sorts services so that each comes after those that its build contexts name and, where that allows it, after those in
 * its `depends_on`, whose images its Dockerfile may start from. Others keep the order of the file.
 *
 * @throws Exit on a cycle of build contexts
 */
export function inBuildOrder(p: Project, names: readonly string[]): string[] {
  const out: string[] = []
  const add = (name: string, chain: readonly string[]): void => {
    if (chain.includes(name)) throw new Exit(1, `build dependency cycle: ${[...chain, name].join(' -> ')}`)
    const contexts = Object.values(p.services[name]?.build?.additional_contexts ?? {})
    for (const c of contexts) if (c.startsWith(SERVICE)) add(c.slice(SERVICE.length), [...chain, name])
    if (names.includes(name) && !out.includes(name)) out.push(name)
  }
  const visited = new Set<string>()
  const visit = (name: string): void => {
    if (visited.has(name)) return
    visited.add(name)
    for (const dependency of Object.keys(p.services[name]?.depends_on ?? {})) visit(dependency)
    if (names.includes(name)) add(name, [])
  }
  for (const name of names) visit(name)
  return out
}

/**
 * Builds the image of a service with this command's own `build`. `image` is the present image of that name. If another
 * version of docker compose has built it, the label with that version is kept. So the same files give the same image,
 * and no container is replaced.
 */
export async function buildService(
  cli: Cli,
  p: Project,
  name: string,
  image: Image | null | undefined,
  { more = [], progress }: { readonly more?: readonly string[]; readonly progress?: Progress } = {},
): Promise<void> {
  const s = p.services[name]!
  const b = s.build!
  const pulls = Boolean(b.pull) || more.includes('--pull')
  const contexts = await buildContexts(await cli.api(), p, b.additional_contexts ?? {}, pulls)
  const directory = b.dockerfile_inline ? mkdtempSync(join(tmpdir(), 'shoal-compose-')) : null
  let file = b.dockerfile ?? 'Dockerfile'
  if (directory) {
    file = join(directory, 'Dockerfile')
    writeFileSync(file, b.dockerfile_inline!)
  }
  const isLocal = b.context!.startsWith('/')
  const platform = s.platform ?? p.platform
  const platforms = b.platforms?.length ? b.platforms : platform ? [platform] : []
  const { registerBuild } = await import('../build/index.js')
  const words = [
    'build',
    ...flags('--tag', [imageOf(p, name), ...(b.tags ?? [])]),
    ...flags('--file', [isLocal && !file.startsWith('/') ? join(b.context!, file) : file]),
    ...flags(
      '--build-arg',
      Object.entries(b.args ?? {}).map(([k, v]) => (v === null ? k : `${k}=${v}`)),
    ),
    ...flags(
      '--label',
      Object.entries({
        ...b.labels,
        [LABEL.project]: p.name,
        [LABEL.service]: name,
        [LABEL.version]: image?.Config?.Labels?.[LABEL.version] ?? COMPOSE_VERSION,
      }).map(([k, v]) => `${k}=${v}`),
    ),
    ...flags('--cache-from', b.cache_from),
    ...flags(
      '--add-host',
      [...(b.extra_hosts ?? [])].sort().map((h) => h.replace('=', ':')),
    ),
    ...(b.target ? ['--target', b.target] : []),
    ...(b.network ? ['--network', b.network] : []),
    ...(b.shm_size ? ['--shm-size', String(b.shm_size)] : []),
    ...(platforms.length > 0 ? ['--platform', platforms.join()] : []),
    ...flags('--cache-to', b.cache_to),
    ...flags('--allow', b.entitlements),
    ...flags(
      '--ulimit',
      Object.entries(b.ulimits ?? {}).map(([k, { soft, hard }]) => `${k}=${soft}:${hard}`),
    ),
    ...flags(
      '--ssh',
      Object.entries(b.ssh ?? {}).map(([id, path]) => (path === null ? id : `${id}=${path}`)),
    ),
    ...flags(
      '--secret',
      (b.secrets ?? []).map((f) => secretFlag(p, f)),
    ),
    ...flags('--build-context', contexts),
    ...(b.no_cache ? ['--no-cache'] : []),
    ...flags('--no-cache-filter', b.no_cache_filter),
    ...(b.provenance ? ['--provenance', b.provenance] : []),
    ...(b.sbom ? ['--sbom', b.sbom] : []),
    ...(b.pull ? ['--pull'] : []),
    ...more,
    b.context!,
  ]
  progress?.report(`Service ${name}`, 'Building')
  try {
    await runSubcommand(cli, registerBuild, words)
  } finally {
    if (directory) rmSync(directory, { recursive: true, force: true })
  }
  progress?.report(`Service ${name}`, 'Built')
}
