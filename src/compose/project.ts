import { posix } from 'node:path'
import { hasActiveProfile } from '../common/rules/active-services.js'
import { withBaseServices } from './base-services.js'
import { checkProfiles, checkProject, dropUnknownDependencies, locate } from './consistency.js'
import { parseEnvFile, parseRawEnvFile } from './dotenv.js'
import type { Lookup } from './interpolation.js'
import { type Files, Loader } from './loader.js'
import { type FileObject, type Network, SECTIONS, type Service, type Volume } from './model.js'
import { normalize } from './normalize.js'
import type { Schema } from './schema.js'
import { composeError, DocumentPath, isMapping, type Key, type Mapping, mapping, noFile } from './tree.js'

/** A project as its files describe it. */
export interface Project {
  readonly name: string
  /** The directory at which relative paths start. */
  readonly directory: string
  readonly files: readonly string[]
  readonly services: Readonly<Record<string, Service>>
  /** Services that are left out because none of their profiles is active. */
  readonly disabled: Readonly<Record<string, Service>>
  /** The services in `disabled` that are active, but that a deploy of some services leaves out. */
  readonly unselected?: Readonly<Record<string, Service>>
  /** Merges in the `env_file` and `label_file` of a disabled service. They need not exist until it is selected. */
  readonly withServiceFiles?: (name: string, service: Service) => Service
  readonly networks: Readonly<Record<string, Network>>
  readonly volumes: Readonly<Record<string, Volume>>
  readonly secrets: Readonly<Record<string, FileObject>>
  readonly configs: Readonly<Record<string, FileObject>>
  readonly extensions: Mapping
  /** The names that follow from the file's own `name`, by key, for a stack's volumes without a `name`. */
  readonly formerVolumeNames?: ReadonlyMap<string, string>
  /** The bind sources that depend on where the project is: from the absolute path to the path as it was written. */
  readonly localSources?: ReadonlyMap<string, string>
  /** The active profiles. */
  readonly profiles: readonly string[]
  /** The platform for services that name none (DOCKER_DEFAULT_PLATFORM). */
  readonly platform: string | undefined
  /** The character between the parts of names. That of docker-compose 1 was "_". */
  readonly separator: '-' | '_'
  /** Adds the source location to a message about the value at `path`. */
  readonly withLocation: (path: readonly Key[], what: string) => string
}

/** How a project is read. The steps from `interpolates` to `isChecked` are only left out if their option is false. */
export interface ProjectOptions {
  readonly files: readonly string[]
  readonly directory: string
  /** The name that the user gave. If it is null, the name comes from the files or else from the directory. */
  readonly name: string | null
  readonly lookup: Lookup
  readonly profiles: readonly string[]
  readonly separator?: '-' | '_'
  readonly interpolates?: boolean
  readonly normalizes?: boolean
  readonly resolvesPaths?: boolean
  readonly isChecked?: boolean
  /**
   * Whether to check the profiles. False leaves `checkProfiles` to the caller, which may enable services by name first.
   */
  readonly checksProfiles?: boolean
  /**
   * Whether the project is a stack for a swarm. The rules for names of projects and containers do not apply then, and
   * secrets get no default target.
   */
  readonly isStack?: boolean
  /**
   * Whether to add the names that follow from the project's. Without them, the result can be deployed under any name.
   */
  readonly addsNames?: boolean
  readonly warn: (text: string) => void
}

/** Turns a text into a project name: in lower case, without characters that are not allowed. "" if nothing is left. */
export const projectName = (text: string): string =>
  text
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '')

/**
 * Reads the files of a project.
 *
 * @throws `composeFile`: notFound if a file does not exist, invalid with the place of a mistake
 */
export function loadProject(files: Files, o: ProjectOptions): Project {
  const { interpolates = true, normalizes = true, resolvesPaths = true } = o
  if (o.files.length === 0) throw noFile('no configuration file provided: not found')
  const loader = new Loader(files, { interpolates, resolvesPaths, isStack: o.isStack ?? false, warn: o.warn })
  const name = nameOf(loader, o)
  let workingDirectory: string | undefined
  const lookup: Lookup = (n, hasDefault) => {
    if (n === 'PWD') workingDirectory = o.lookup(n)
    return n === 'COMPOSE_PROJECT_NAME' ? name : o.lookup(n, hasDefault)
  }
  const model = loader.model(o.files, { directory: o.directory, lookup, chain: [] })
  if (Object.keys(model).length === 0) throw composeError(`${o.files[0]}: the file is empty`)
  const former = o.isStack && { formerVolumeNames: formerVolumeNames(model) }
  if (normalizes) normalize(model, o.addsNames === false ? null : name, lookup)
  if (o.isStack) dropUnknownDependencies(model, o.warn)
  const project = assemble(model, name, o)
  if (o.isChecked ?? true) checkProject(project, model, !o.isStack)
  if ((o.isChecked ?? true) && (o.checksProfiles ?? true)) checkProfiles(project)
  const withServiceFiles = (key: string, service: Service): Service => {
    const at = DocumentPath.top.down(model, 'services').down(model.services as Mapping, key)
    const own = (model.services as Mapping)[key] as Mapping
    return withFiles(service, { loader, lookup }, { env: at.down(own, 'env_file'), label: at.down(own, 'label_file') })
  }
  const services = Object.entries(project.services).map(([key, service]) => [key, withServiceFiles(key, service)])
  return {
    ...project,
    ...former,
    localSources: localSources(loader, workingDirectory),
    services: Object.fromEntries(services),
    withServiceFiles,
  }
}

/** Returns the name of a project, and reads no more of its files than that needs. @throws as `loadProject` */
export function loadProjectName(files: Files, o: Omit<ProjectOptions, 'warn'>): string {
  if (o.files.length === 0 && !o.name) throw noFile('no configuration file provided: not found')
  const warn = (): void => {}
  return nameOf(new Loader(files, { interpolates: true, resolvesPaths: true, isStack: false, warn }), { ...o, warn })
}

/** The sources that are relative, begin with ~, or are below `workingDirectory`, which is set if the files use $PWD. */
function localSources({ bindSources }: Loader, workingDirectory: string | undefined): Map<string, string> {
  const local = bindSources.filter(
    ([path, written]) => path !== written || (workingDirectory && `${path}/`.startsWith(`${workingDirectory}/`)),
  )
  return new Map(local.map(([path, written]) => [posix.resolve(path), written]))
}

function formerVolumeNames({ name, volumes }: Mapping): Map<string, string> {
  if (typeof name !== 'string' || !isMapping(volumes)) return new Map()
  const unnamed = Object.entries(volumes).filter(([, v]) => !isMapping(v) || !(v.name || v.external))
  return new Map(unnamed.map(([key]) => [key, `${name}_${key}`]))
}

function nameOf(loader: Loader, o: ProjectOptions): string {
  if (o.name !== null && o.name !== '') {
    if (!o.isStack && projectName(o.name) !== o.name)
      throw composeError(
        `invalid project name ${JSON.stringify(o.name)}: must contain only lower-case letters, digits, - and _, and begin with a letter or digit`,
      )
    return o.name
  }
  let own = ''
  let at = DocumentPath.top
  for (const file of o.files)
    for (const { value } of loader.documents(file))
      if (isMapping(value) && typeof value.name === 'string' && value.name !== '') {
        own = value.name
        at = DocumentPath.top.down(value, 'name')
      }
  const name = projectName(loader.interpolate(own, o.lookup, at) as string)
  const directory = projectName(o.directory.split('/').at(-1) ?? '')
  if (name || directory) return name || directory
  throw composeError(
    `cannot derive a project name from the directory ${o.directory}: use --project-name, or name: in the file`,
  )
}

function assemble(model: Mapping, name: string, o: ProjectOptions): Project {
  const extensions = mapping()
  const known = new Set([...Object.keys(SECTIONS), 'name'])
  for (const [key, v] of Object.entries(model)) {
    if (key.startsWith('x-')) extensions[key] = v
    else if (key === 'models')
      DocumentPath.top.down(model, key).fail('models are not supported: run the model as a service of its own')
    else if (!known.has(key))
      DocumentPath.top.down(model, key).fail(`unknown top-level key: use ${[...known].sort().join(', ')} or include`)
  }
  const section = <T>(
    key: keyof typeof SECTIONS,
    shape: Schema<Readonly<Record<string, T>>>,
  ): Readonly<Record<string, T>> => {
    const v = model[key]
    if (v === undefined || v === null) return {}
    const at = DocumentPath.top.down(model, key)
    if (isMapping(v))
      for (const k of Object.keys(v))
        if (!/^[a-zA-Z0-9._-]+$/.test(k)) at.down(v, k).fail('a name may contain only letters, digits, . - and _')
    return shape.read(v, at)
  }
  const all = Object.entries(section('services', SECTIONS.services))
  const isOn = ([, s]: [string, Service]): boolean => hasActiveProfile(s.profiles ?? [], o.profiles)
  return {
    name,
    directory: o.directory,
    files: o.files,
    services: Object.fromEntries(all.filter(isOn)),
    disabled: Object.fromEntries(all.filter((e) => !isOn(e))),
    networks: section('networks', SECTIONS.networks),
    volumes: section('volumes', SECTIONS.volumes),
    secrets: section('secrets', SECTIONS.secrets),
    configs: section('configs', SECTIONS.configs),
    extensions,
    profiles: o.profiles,
    separator: o.separator ?? '-',
    platform: o.lookup('DOCKER_DEFAULT_PLATFORM', true) || undefined,
    withLocation: (path, what) => locate(model, path).withLocation(what),
  }
}

/**
 * The project without the networks, volumes, secrets and configs that no service uses. They are neither shown nor
 * created.
 */
export function withoutUnused(p: Project): Project {
  const services = Object.values(p.services)
  const buildSecrets = Object.values(withBaseServices(p).services).flatMap((s) => s.build?.secrets ?? [])
  const only = <T>(
    all: Readonly<Record<string, T>>,
    names: readonly (string | undefined)[],
  ): Readonly<Record<string, T>> => Object.fromEntries(Object.entries(all).filter(([name]) => names.includes(name)))
  return {
    ...p,
    networks: only(
      p.networks,
      services.flatMap((s) => Object.keys(s.networks ?? {})),
    ),
    volumes: only(
      p.volumes,
      services.flatMap((s) => (s.volumes ?? []).filter((v) => v.type === 'volume').map((v) => v.source)),
    ),
    secrets: only(
      p.secrets,
      [...services.flatMap((s) => s.secrets ?? []), ...buildSecrets].map((f) => f.source),
    ),
    configs: only(
      p.configs,
      services.flatMap((s) => (s.configs ?? []).map((f) => f.source)),
    ),
  }
}

/** Merges in env_file and label_file. The service's own values take precedence. */
function withFiles(
  s: Service,
  { loader, lookup }: { readonly loader: Loader; readonly lookup: Lookup },
  at: { readonly env: DocumentPath; readonly label: DocumentPath },
): Service {
  if (!s.env_file?.length && !s.label_file?.length) return s
  const { files, size, warn } = loader
  const addAll = (to: Map<string, string | null>, from: ReadonlyMap<string, string>, where: DocumentPath): void => {
    for (const [key, value] of from) {
      size.add(1, key.length + value.length, where)
      to.set(key, value)
    }
  }
  const environment = new Map<string, string | null>()
  const literal = new Map<string, string>()
  const own = new Map(Object.entries(s.environment ?? {}))
  const ownVariable: Lookup = (name) => own.get(name) ?? undefined
  for (const { path = '', required = true, format } of s.env_file ?? []) {
    const bytes = files.read(path)
    if (!bytes && required) at.env.fail(`no such file: ${path} (required: false makes it optional)`)
    const find: Lookup = (n, hasDefault) => environment.get(n) ?? lookup(n, hasDefault)
    if (!bytes) continue
    const raw = loader.options.isStack ? literalValues(bytes, path, find) : null
    for (const [key, value] of raw ?? []) literal.set(key, value)
    try {
      const read =
        files.variablesOf?.(path) ??
        (format === 'raw' ? parseRawEnvFile(bytes, path, find) : parseEnvFile(bytes, path, find, warn, ownVariable))
      addAll(environment, read, at.env)
    } catch (e) {
      if (raw && e instanceof Error && e.message.startsWith(`${path}:`))
        e.message += '; to read the file literally, as docker stack deploy does, give it "format: raw"'
      throw e
    }
  }
  const different = [...literal].filter(([k, v]) => !(k in (s.environment ?? {})) && v !== environment.get(k))
  const labels = new Map<string, string>()
  for (const path of s.label_file ?? []) {
    const bytes = files.read(path) ?? at.label.fail(`no such file: ${path}`)
    addAll(
      labels,
      parseEnvFile(bytes, path, (n) => labels.get(n), warn),
      at.label,
    )
  }
  const over = <T>(base: ReadonlyMap<string, T>, own: Readonly<Record<string, T>> = {}): Record<string, T> => ({
    ...Object.fromEntries(base),
    ...own,
  })
  const { env_file, label_file, ...rest } = s
  return {
    ...rest,
    environment: over(environment, s.environment),
    labels: over(labels, s.labels),
    ...(label_file && { labelFiles: label_file }),
    ...(different.length > 0 && { literalEnvironment: Object.fromEntries(different) }),
  }
}

/** An env file as `docker stack deploy` reads it; null if that refuses it. */
function literalValues(bytes: Uint8Array, path: string, lookup: Lookup): Map<string, string> | null {
  try {
    return parseRawEnvFile(bytes, path, lookup)
  } catch {
    return null
  }
}
