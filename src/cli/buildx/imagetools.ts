import { digestOf } from '../../common/digest.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { align } from '../format/table.js'
import { compile } from '../format/template.js'
import { type Descriptor, isIndex, type Manifest, type Name, nameOf, OCI_INDEX } from '../manifest/names.js'
import { Registry } from '../manifest/registry.js'

/** What a registry has under a name. */
interface FetchedManifest {
  readonly name: Name
  readonly registry: Registry
  readonly bytes: Buffer
  readonly content: Manifest
  readonly top: Descriptor
}

/**
 * Opens a registry. Plain HTTP is only used if the engine allows it for this registry; without an engine it is never
 * used.
 */
async function open(cli: Cli, domain: string): Promise<Registry> {
  interface Info {
    readonly RegistryConfig?: { readonly IndexConfigs?: Readonly<Record<string, { readonly Secure: boolean }>> }
  }
  const info = await cli.api().then(
    (api) => api.get<Info>('/info').catch(() => null),
    () => null,
  )
  return new Registry(domain, info?.RegistryConfig?.IndexConfigs?.[domain]?.Secure === false)
}

async function find(cli: Cli, reference: string): Promise<FetchedManifest> {
  const name = nameOf(reference)
  const registry = await open(cli, name.domain)
  const { bytes, mediaType } = await registry.manifest(name.path, name.tag)
  const content = JSON.parse(bytes.toString('utf8')) as Manifest
  const top = { mediaType: content.mediaType ?? mediaType, digest: digestOf(bytes), size: bytes.length }
  return { name, registry, bytes, content, top }
}

const platformOf = ({ platform }: Descriptor): string =>
  platform ? [platform.os, platform.architecture, platform.variant].filter(Boolean).join('/') : ''

/** Attestations are listed beside images and have no platform to run on. */
const isImage = (d: Descriptor): boolean => d.platform?.os !== 'unknown'

const fields = (rows: readonly (readonly [name: string, value: string])[], indent = ''): string =>
  align(
    rows.filter(([, value]) => value !== '').map(([name, value]) => `${indent}${name}:\t${value}`),
    { least: 0, apart: 1 },
  )

function shown({ name, top, content }: FetchedManifest): string {
  const head = fields([
    ['Name', name.full],
    ['MediaType', top.mediaType],
    ['Digest', top.digest],
  ])
  if (!content.manifests) return head
  const base = name.full.replace(/@.*$/, '')
  const each = content.manifests.map((m) => {
    const rows = [
      ['Name', `${base}@${m.digest}`],
      ['MediaType', m.mediaType],
      ['Platform', platformOf(m)],
    ] as const
    const notes = Object.entries(m.annotations ?? {})
    return fields(rows, '  ') + (notes.length > 0 ? `  Annotations:\n${fields(notes, '    ')}` : '')
  })
  return `${head}\nManifests:\n${each.join('\n')}`
}

async function configsOf({ registry, name, content }: FetchedManifest): Promise<Readonly<Record<string, unknown>>> {
  const config = async (manifest: Manifest): Promise<unknown> =>
    JSON.parse((await registry.blob(name.path, manifest.config!.digest)).toString('utf8'))
  if (!content.manifests) return { '': await config(content) }
  const all = content.manifests.filter(isImage).map(async (m) => {
    const { bytes } = await registry.manifest(name.path, m.digest)
    return [platformOf(m), await config(JSON.parse(bytes.toString('utf8')) as Manifest)] as const
  })
  return Object.fromEntries(await Promise.all(all))
}

async function inspect(
  cli: Cli,
  reference: string,
  f: { readonly format?: string; readonly raw?: boolean },
): Promise<void> {
  const found = await find(cli, reference)
  // No line end is added, since the digest is that of these bytes.
  if (f.raw) return cli.out(found.bytes.toString('utf8'))
  if (!f.format || /^\s*\{\{\s*\.Manifest\s*\}\}\s*$/.test(f.format)) return cli.out(shown(found))
  const { content, top, name } = found
  const manifest = content.manifests ? { ...content, digest: top.digest, size: top.size } : top
  const configs = f.format.includes('.Image') ? await configsOf(found) : {}
  const image = Object.keys(configs).length === 1 ? Object.values(configs)[0] : configs
  cli.out(`${compile(f.format, { strict: true })({ Name: name.full, Manifest: manifest, Image: image })}\n`)
}

/** What a source adds to an index: the entries of an index, or an image with the platform from its configuration. */
async function entriesOf(found: FetchedManifest): Promise<readonly Descriptor[]> {
  if (found.content.manifests) return found.content.manifests
  const { os, architecture, variant } = (await configsOf(found))[''] as NonNullable<Descriptor['platform']>
  return [{ ...found.top, platform: { architecture, os, ...(variant ? { variant } : {}) } }]
}

async function create(
  cli: Cli,
  references: readonly string[],
  f: { readonly append?: boolean; readonly dryRun?: boolean; readonly tag?: string[] },
): Promise<void> {
  const targets = (f.tag ?? []).map(nameOf)
  if (targets.length === 0 && !f.dryRun) throw new Exit(1, 'no tag: name the new image with --tag')
  const [target] = targets
  if (f.append && target) references = [target.full, ...references]
  if (references.length === 0) throw new Exit(1, 'no sources specified')
  const sources = await Promise.all(references.map((r) => find(cli, r)))
  const all = (await Promise.all(sources.map(entriesOf))).flat()
  const manifests = [...new Map(all.map((m) => [m.digest, m])).values()]
  const [only] = sources
  // A single index is copied unchanged.
  const isCopy = sources.length === 1 && isIndex(only!.top)
  const mediaType = isCopy ? only!.top.mediaType : OCI_INDEX
  const bytes = isCopy ? only!.bytes : Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, manifests }, null, 2))
  if (f.dryRun) return cli.out(`${bytes.toString('utf8')}\n`)
  for (const to of targets) {
    for (const source of sources) await copyToRepository(source, to)
    await (await open(cli, to.domain)).put(to.path, to.tag, bytes, mediaType)
    cli.out(`${to.full}@${digestOf(bytes)}\n`)
  }
}

/**
 * Copies an image into the repository of the index. Registries require that an index lists only what its own repository
 * has.
 */
async function copyToRepository({ registry, name, content, bytes, top }: FetchedManifest, to: Name): Promise<void> {
  if (name.domain !== to.domain)
    throw new Exit(1, `${name.full} is in a different registry from ${to.full}: push it there first`)
  if (name.path === to.path) return
  const all = content.manifests
    ? await Promise.all(content.manifests.map(async (d) => ({ d, ...(await registry.manifest(name.path, d.digest)) })))
    : [{ d: top, bytes }]
  for (const { d, bytes: data } of all) {
    const { config, layers = [] } = JSON.parse(data.toString('utf8')) as Manifest
    for (const blob of [config, ...layers]) if (blob) await registry.mount(to.path, blob.digest, name.path)
    await registry.put(to.path, d.digest, data, d.mediaType)
  }
}

export function registerImageTools(parent: Command, cli: Cli): void {
  const tools = parent.command('imagetools').description('Commands to work on images in registry')
  tools
    .command('inspect')
    .description('Show details of an image in the registry')
    .argument('<name>')
    .option('--builder <builder>', 'ignored: the client contacts registries directly')
    .option('--format <template>', 'format the output using the given Go template')
    .option('--raw', 'show original, unformatted JSON manifest')
    .action((name: string, f: { format?: string; raw?: boolean }) => inspect(cli, name, f))
  tools
    .command('create')
    .description('Create a new image based on source images')
    .argument('[source...]')
    .option('--append', 'append to existing manifest')
    .option('--builder <builder>', 'ignored: the client contacts registries directly')
    .option('--dry-run', 'show final image instead of pushing')
    .option('--progress <type>', 'ignored')
    .option('-t, --tag <name>', 'set reference for new image', collect)
    .action((sources: string[], f: { append?: boolean; dryRun?: boolean; tag?: string[] }) => create(cli, sources, f))
}
