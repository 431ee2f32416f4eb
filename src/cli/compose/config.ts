import { findImages } from '../../compose/executor/engine.js'
import { disk } from '../../compose/host-files.js'
import {
  COMPOSE_VERSION,
  configHash,
  hookImages,
  imageOf,
  type Project,
  projectJson,
  projectYaml,
  selectServices,
  variables,
  withoutUnused,
} from '../../compose/index.js'
import { type Command, Exit } from '../command.js'
import { align } from '../format/table.js'
import { CLIENT_VERSION } from '../version.js'
import type { Context } from './context.js'

interface ConfigFlags {
  readonly format: string
  readonly hash?: string
  readonly images?: boolean
  readonly profiles?: boolean
  readonly quiet?: boolean
  readonly services?: boolean
  readonly volumes?: boolean
  readonly variables?: boolean
  readonly output?: string
  readonly consistency: boolean
  readonly interpolate: boolean
  readonly normalize: boolean
  readonly pathResolution: boolean
  readonly resolveImageDigests?: boolean
}

/** Registers `config` and `version`. */
export function registerConfig(parent: Command, context: Context): void {
  parent
    .command('config')
    .alias('convert')
    .description('Parse, resolve and render compose file in canonical format')
    .argument('[service...]')
    .option('--format <format>', 'format the output. Values: [yaml | json]', 'yaml')
    .option('--hash <services>', 'print the service config hash, one per line')
    .option('--images', 'print the image names, one per line')
    .option('--profiles', 'print the profile names, one per line')
    .option('--services', 'print the service names, one per line')
    .option('--volumes', 'print the volume names, one per line')
    .option('--variables', 'print model variables and default values')
    .option('-q, --quiet', "only validate the configuration, don't print anything")
    .option('-o, --output <file>', 'save to file (default to stdout)')
    .option('--no-consistency', "don't check model consistency")
    .option('--no-interpolate', "don't interpolate environment variables")
    .option('--no-normalize', "don't normalize compose model")
    .option('--no-path-resolution', "don't resolve file paths")
    .option('--resolve-image-digests', 'pin image tags to digests')
    .action(async (services: string[], f: ConfigFlags) => {
      const text = await shown(context, services, f)
      if (f.quiet) return
      if (f.output) await (await import('../output-file.js')).writeOutputFile(f.output, text)
      else context.cli.out(text, 'data')
    })
  parent
    .command('version')
    .description('Show the Docker Compose version information')
    .option('-f, --format <format>', 'format the output. Values: [pretty | json]', 'pretty')
    .option('--short', "shows only Compose's version number")
    .action((f: { format: string; short?: boolean }) => {
      // Scripts use this to check whether it is new enough for them.
      if (f.short) return context.cli.out(`${COMPOSE_VERSION}\n`)
      context.cli.out(
        f.format === 'json'
          ? `${JSON.stringify({ version: COMPOSE_VERSION, shoal: CLIENT_VERSION })}\n`
          : `Shoal Compose version ${CLIENT_VERSION} (files, labels and hashes of docker compose ${COMPOSE_VERSION})\n`,
      )
    })
}

async function shown(context: Context, services: readonly string[], f: ConfigFlags): Promise<string> {
  if (f.format !== 'yaml' && f.format !== 'json')
    throw new Exit(1, `unsupported format ${JSON.stringify(f.format)}: use yaml or json`)
  const whole = context.fullProject({
    interpolates: f.interpolate && !f.variables,
    normalizes: f.normalize,
    resolvesPaths: f.pathResolution,
    isChecked: f.consistency && f.interpolate && !f.variables,
  })
  const lines = (all: readonly string[]): string =>
    [...new Set(all)]
      .sort()
      .map((l) => `${l}\n`)
      .join('')
  if (f.variables) return variableTable(whole)
  if (f.profiles) return lines(Object.values({ ...whole.services, ...whole.disabled }).flatMap((s) => s.profiles ?? []))
  if (f.volumes) return lines(Object.keys(whole.volumes))
  const project = withoutUnused(selectServices(whole, services))
  if (f.services) return lines(Object.keys(project.services))
  if (f.images)
    return lines(Object.entries(project.services).flatMap(([name, s]) => [imageOf(project, name), ...hookImages(s)]))
  if (f.hash) {
    const names = f.hash === '*' ? Object.keys(project.services).sort() : f.hash.split(',')
    for (const n of names) if (!(n in project.services)) throw new Exit(1, `no such service: ${n}`)
    const version = await (await import('./docker-compose-version.js')).dockerComposeVersion(project)
    return names.map((n) => `${n} ${configHash(project.services[n]!, version)}\n`).join('')
  }
  if (f.quiet) return ''
  const p = f.resolveImageDigests ? await pinned(context, project) : project
  const text = f.format === 'json' ? projectJson(p) : projectYaml(p)
  return f.interpolate ? text : text.replaceAll('$$', '$')
}

/** Replaces the tags of images by the digests of this engine's copies. */
async function pinned(context: Context, p: Project): Promise<Project> {
  const images = await findImages(await context.api(), p)
  const pin = <T extends { readonly image?: string }>(s: T): T => {
    if (!s.image || s.image.includes('@')) return s
    const digest = (images.get(s.image) as { RepoDigests?: string[] } | undefined)?.RepoDigests?.[0]?.split('@')[1]
    if (!digest) throw new Exit(1, `the image ${s.image} is not available locally, or has no digest: pull it first`)
    return { ...s, image: `${s.image}@${digest}` }
  }
  const services = Object.entries(p.services).map(([name, s]) => [
    name,
    { ...pin(s), pre_start: s.pre_start?.map(pin) },
  ])
  return { ...p, services: Object.fromEntries(services) }
}

function variableTable(p: Project): string {
  const rows = new Map<string, string>()
  for (const file of p.files)
    for (const v of variables(Buffer.from(disk.read(file) ?? []).toString('utf8')))
      if (!rows.has(v.name)) rows.set(v.name, `${v.name}\t${v.isRequired}\t${v.fallback}`)
  return align(['NAME\tREQUIRED\tDEFAULT VALUE', ...[...rows.keys()].sort().map((k) => rows.get(k)!)])
}
