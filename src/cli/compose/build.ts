// Builds the images of a project's services, from their `build` sections.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { findImage, type Image } from '../../compose/executor/engine.js'
import {
  baseServices,
  COMPOSE_VERSION,
  contextService,
  imageOf,
  LABEL,
  type Project,
  withBaseServices,
} from '../../compose/index.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import type { Progress } from './progress.js'
import { runSubcommand } from './run-subcommand.js'

interface BuildOptions {
  /** Further arguments of `shoal build`. */
  readonly more?: readonly string[]
  readonly progress?: Progress
}

/**
 * Builds these services, and before them their base services that are not selected or not in an active profile. Returns
 * the names of all that were built.
 */
export async function buildServices(
  cli: Cli,
  p: Project,
  names: readonly string[],
  options: BuildOptions,
): Promise<string[]> {
  const all = withBaseServices(p, names)
  const ordered = inBuildOrder(all, [...names, ...Object.keys(all.services).filter((name) => !(name in p.services))])
  for (const name of ordered)
    await buildService(cli, all, name, await findImage(await cli.api(), imageOf(all, name)), options)
  return ordered
}

const flags = (name: string, values: readonly string[] = []): string[] => values.flatMap((v) => [name, v])

/**
 * The values of --build-context. "service:NAME" stands for the image of that service, which is built before. A build that
 * pulls gets it by its ID, because it would look for the name in a registry, unless that is the name of a stack's image.
 */
export function buildContexts(
  api: Api,
  p: Project,
  contexts: Readonly<Record<string, string>>,
  pulls: boolean,
): Promise<string[]> {
  return Promise.all(
    Object.entries(contexts).map(async ([key, value]) => {
      const service = contextService(value)
      if (service === null) return `${key}=${value}`
      const { image, build } = p.services[service] ?? p.disabled[service] ?? {}
      const name = image || imageOf(p, service)
      // An ID stands for one platform only.
      const platforms = build?.platforms ?? []
      const local = pulls && platforms.length <= 1 && stackOfImage(name) === null ? await findImage(api, name) : null
      return `${key}=docker-image://${local?.Id ?? name}`
    }),
  )
}

/**
 * Returns the values of --secret for a service's build, and the variables that they name. Those come from the project's
 * environment, which includes .env. As in Compose, a variable that is not set gives an empty secret.
 *
 * @throws Exit for an external secret
 */
export function buildSecrets(
  p: Project,
  service: string,
  warn: (text: string) => void,
): { readonly values: string[]; readonly variables: Record<string, string> } {
  const variables: Record<string, string> = {}
  const values = (p.services[service]!.build!.secrets ?? []).map(({ source = '', target }, index) => {
    const { file, environment, content } = p.secrets[source]!
    const located = (text: string): string => p.withLocation(['services', service, 'build', 'secrets', index], text)
    if (!environment && !file)
      throw new Exit(1, located(`a build cannot read the external secret ${source}: give it a file or an environment`))
    if (environment && content === undefined)
      warn(located(`the variable ${environment} is not set, so the secret ${source} is empty`))
    if (environment) variables[environment] = content ?? ''
    const fields = [`id=${target || source}`, environment ? `env=${environment}` : `src=${file}`]
    return fields.map((field) => (/[",]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field)).join()
  })
  return { values, variables }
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
    for (const base of baseServices(p, name)) add(base, [...chain, name])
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
  { more = [], progress }: BuildOptions = {},
): Promise<void> {
  const s = p.services[name]!
  const b = s.build!
  const pulls = Boolean(b.pull) || more.includes('--pull')
  const contexts = await buildContexts(await cli.api(), p, b.additional_contexts ?? {}, pulls)
  const secrets = buildSecrets(p, name, (text) => cli.err(`WARNING: ${text}\n`))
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
    ...flags('--secret', secrets.values),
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
    await runSubcommand(cli, (parent) => registerBuild(parent, cli, secrets.variables), words)
  } finally {
    if (directory) rmSync(directory, { recursive: true, force: true })
  }
  progress?.report(`Service ${name}`, 'Built')
}
