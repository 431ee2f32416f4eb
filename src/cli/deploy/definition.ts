// Reads a project for a deploy, and notes which files and variables have defined it.

import { existsSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import type { ManifestJson, ProjectRecordJson } from '../../common/api/project.js'
import type { CheckoutJson } from '../../common/api/project-plan.js'
import type { StackEnvJson } from '../../common/api/stack-env.js'
import { type Project, selectServices, withoutComments, withoutUnused } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { useStoredEnv } from '../compose/stored-env.js'
import { once } from '../stack/deploy.js'
import type { DataFlags } from './contract.js'
import { copySettings } from './copy.js'
import { fetchDeployedStack } from './deployed-stack.js'
import { deployedAnonymousVolumes } from './image-volumes.js'
import { shoalFilePath } from './load.js'
import { findLostVariables } from './lost-variables.js'
import { namesPath } from './named-paths.js'
import { omittedOfProject } from './omitted-services.js'
import { type CopySettings, sealedProject, sealLines } from './sealed-project.js'
import { checkSentEnvFile } from './sent-env-file.js'
import { storedEnvLines } from './stored-env.js'
import { withTestService } from './test-service.js'

/** A project, and what the leader compares with its last deploy. */
export interface Definition extends StoredState {
  /** The settings of a sealed copy, and the lines that tell the user what the copy leaves out of `project`. */
  readonly copy?: { readonly settings: CopySettings; readonly lines: readonly string[] }
  readonly project: Project
  /** The variables of the last deploy's shell that are unset now, with the services that use them without a default. */
  readonly lostVariables: ReadonlyMap<string, readonly string[]>
  /** The lines that tell the user of the stored variables. Empty if the project has none. */
  readonly envLines: readonly string[]
  readonly manifest: Pick<
    ManifestJson,
    'Files' | 'EnvFiles' | 'OtherFiles' | 'Variables' | 'ShoalFile' | 'ShoalFileText'
  >
  readonly checkout: Pick<CheckoutJson, 'NamesFiles' | 'MissingFiles' | 'KeptFiles' | 'UnsetVariables' | 'EnvVersion'>
}

/** The keys whose values may be secrets, and the largest compose.shoal.yaml that a record keeps. */
const SECRET_KEYS = ['environment', 'content', 'args', 'command', 'entrypoint', 'test', 'driver_opts', 'options']
const TEXT_BYTES_MAX = 64 * 1024
/** A value that is valid as a text, a tag, a port and a number. */
const ASSUMED_VALUE = '1'

/** What the cluster stores about a project. */
export interface StoredState {
  readonly env: StackEnvJson
  readonly record: ProjectRecordJson | null
}

/**
 * Fetches a project's record, and its variables, with which the context reads the project from now on. If the managers do not
 * answer, a mistake in the files is reported first.
 */
export async function fetchStoredState(
  context: Context,
  fetchRecord: (name: string) => Promise<ProjectRecordJson | null>,
  { services = [], copyOf }: DataFlags = {},
): Promise<StoredState> {
  const load = (): unknown => {
    context.findPathsBehindLink()
    return read(context, () => {}, localShoalFile(context), services)
  }
  const env = await useStoredEnv(context, load, copyOf)
  context.findPathsBehindLink()
  const record = await fetchRecord(context.projectName()).catch((error: unknown) => {
    load()
    throw error
  })
  return { env, record }
}

function localShoalFile(context: Context): { readonly path: string; readonly text: null } | null {
  const path = shoalFilePath(context)
  return existsSync(path) ? { path, text: null } : null
}

/**
 * Reads a project, with the named services enabled. If the checkout lacks the compose.shoal.yaml of the last deploy, that of the record
 * is read.
 */
export async function loadDefinition(
  context: Context,
  stored: StoredState,
  flags: DataFlags = {},
): Promise<Definition> {
  const loaded = loadFiles(context, stored, flags)
  const settings = copySettings(loaded.project, loaded.record?.Copy ?? null, flags)
  if (!settings) return loaded
  const omitted = await findOmitted(context, loaded.project, settings)
  const { secrets, configs, ...sealed } = sealedProject(loaded.project, settings, omitted)
  const project = { ...withoutUnused({ ...sealed, secrets, configs }), secrets, configs }
  return { ...loaded, project, copy: { settings, lines: sealLines(loaded.project, settings, omitted) } }
}

/** Returns the services that a copy leaves out, with the reasons. @throws Exit if one of them would get a domain */
async function findOmitted(context: Context, project: Project, copy: CopySettings): Promise<Map<string, string>> {
  if (omittedOfProject(project).size === 0) return new Map()
  // A service may keep data in a volume that only its image declares.
  const source = await fetchDeployedStack(await context.api(), copy.Source)
  const omitted = omittedOfProject(project, deployedAnonymousVolumes({ ...project, name: copy.Source }, source))
  const routed = Object.keys(copy.Domains).find((name) => omitted.has(name))
  if (routed === undefined) return omitted
  throw new Exit(
    1,
    `the copy leaves out service ${routed}, since it ${omitted.get(routed)}: give the domain to another service, and use --domain ${routed}=none`,
  )
}

function loadFiles(
  context: Context,
  { env, record }: StoredState,
  { services = [], allowMissing }: DataFlags,
): Definition {
  const warn = once(context.warn)
  const present = localShoalFile(context)
  const found = read(context, warn, present, services)
  const { ShoalFile = '', ShoalFileText: text = null } = record?.Manifest ?? {}
  const kept = resolve(found.project.directory, ShoalFile)
  const shoalFile =
    found.manifest.ShoalFile || text === null || namesPath(context, allowMissing, kept) ? present : { path: kept, text }
  const files = shoalFile === present ? found : read(context, warn, shoalFile, services)
  const lostVariables = findLostVariables(
    files,
    record,
    (name) => read(context, () => {}, shoalFile, services, name).project,
  )
  // The services of an inactive profile keep their values, so the record keeps their variables.
  const retained = [...lostVariables].flatMap(([Name, users]) =>
    users.some((user) => user in files.project.disabled) ? { Name, IsFromFile: false } : [],
  )
  const manifest = { ...files.manifest, Variables: [...files.manifest.Variables, ...retained] }
  const used = files.usedVariables
  if (env.Version > 0)
    checkSentEnvFile(context, env, services.length > 0 ? selectServices(files.project, services) : files.project)
  const checkout = { ...files.checkout, ...(env.Version > 0 && { EnvVersion: env.Version }) }
  return {
    project: files.project,
    manifest,
    checkout,
    env,
    record,
    lostVariables,
    envLines: storedEnvLines(context, env, used),
  }
}

/** Reads the files. Wherever the variable `assumed` has no default, it gets `ASSUMED_VALUE`. */
function read(
  context: Context,
  warn: (text: string) => void,
  shoalFile: { readonly path: string; readonly text: string | null } | null,
  services: readonly string[],
  assumed?: string,
): Pick<Definition, 'project' | 'manifest' | 'checkout'> & { readonly usedVariables: readonly string[] } {
  const { files: given, envFiles, directory, lookup, repeatsDotEnv } = context.projectFiles()
  const isFromShell = (name: string): boolean =>
    process.env[name] !== undefined && !(context.hasStoredVariables && repeatsDotEnv(name))
  const files = shoalFile && given.length > 0 ? [...given.filter((f) => f !== shoalFile.path), shoalFile.path] : given
  const contents = new Map<string, Uint8Array | null>()
  const variables = new Map<string, string | undefined>()
  const loaded = context.fullProject(
    {
      files,
      warn,
      checksProfiles: false,
      lookup(name, hasDefault) {
        variables.set(name, lookup(name))
        return name === assumed && !hasDefault ? ASSUMED_VALUE : lookup(name)
      },
    },
    {
      ...context.files,
      read(path) {
        const isKept = path === shoalFile?.path && shoalFile.text !== null
        contents.set(path, isKept ? Buffer.from(shoalFile.text) : context.files.read(path))
        return contents.get(path)!
      },
    },
  )
  const full = withTestService(context.withEnabled(loaded, services))
  const shown = (path: string): string => (path === '-' ? path : relative(directory, path))
  const others = [...contents.keys()].filter((path) => !files.includes(path))
  const names = [...variables.keys()].sort()
  return {
    // Labels can refer to secrets and configs that no service mounts, such as a domain's certificate.
    project: { ...withoutUnused(full), secrets: full.secrets, configs: full.configs },
    usedVariables: names,
    manifest: {
      Files: files.map(shown),
      EnvFiles: envFiles.map(shown),
      OtherFiles: others.filter((path) => contents.get(path)).map(shown),
      // An empty variable has no value that a later deploy could lose.
      Variables: names.filter((name) => variables.get(name)).map((Name) => ({ Name, IsFromFile: !isFromShell(Name) })),
      ShoalFile: shoalFile ? shown(shoalFile.path) : '',
      ShoalFileText: shoalFile && storableText(contents.get(shoalFile.path), shoalFile.path),
    },
    checkout: {
      NamesFiles: Boolean(context.flags().file?.length || lookup('COMPOSE_FILE')),
      MissingFiles: others.filter((path) => !contents.get(path)).map(shown),
      KeptFiles: typeof shoalFile?.text === 'string' ? [shown(shoalFile.path)] : [],
      UnsetVariables: names.filter((name) => variables.get(name) === undefined),
    },
  }
}

/** Returns the text of compose.shoal.yaml without its comments, or null if it may have secrets. */
function storableText(bytes: Uint8Array | null | undefined, path: string): string | null {
  if (!bytes) return null
  const { text, keys } = withoutComments(bytes, path)
  return Buffer.byteLength(text) > TEXT_BYTES_MAX || SECRET_KEYS.some((key) => keys.has(key)) ? null : text
}
