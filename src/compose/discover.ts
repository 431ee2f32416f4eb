import { posix } from 'node:path'
import { chosenProfiles } from '../common/rules/active-services.js'
import { parseEnvFile } from './dotenv.js'
import type { Files } from './loader.js'
import type { ProjectOptions } from './project.js'
import { composeError } from './tree.js'

/** The flags and the environment by which a project is found. */
export interface ProjectRequest {
  /** The values of --file. Without any, COMPOSE_FILE and the usual names are tried. "-" is standard input. */
  readonly files: readonly string[]
  readonly projectDirectory: string | null
  readonly name: string | null
  readonly envFiles: readonly string[]
  readonly profiles: readonly string[]
  /** Whether names are joined with "_" instead of "-" (--compatibility). */
  readonly isCompatible?: boolean
  readonly workingDirectory: string
  readonly environment: Readonly<Record<string, string | undefined>>
}

/** The options with which a project is loaded. */
export interface FoundProject extends Omit<ProjectOptions, 'warn'> {
  /** The files of variables that were read, such as .env. */
  readonly envFiles: readonly string[]
  /** The variables of each local file that was read, by its path. */
  readonly fileVariables: ReadonlyMap<string, ReadonlyMap<string, string>>
  /** Whether --env-file or COMPOSE_ENV_FILES has chosen those files. */
  readonly namesEnvFiles: boolean
  /** Where the project's .env is, or would be. With COMPOSE_FILE, that is the working directory and the project's. */
  readonly dotEnvPaths: readonly string[]
  /** Whether the shell's value of a variable only repeats that of the project's .env, as after direnv has exported the file. */
  readonly repeatsDotEnv: (name: string) => boolean
}

const NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
/** The names of a project's override file, in the order in which Compose looks for them. */
export const OVERRIDE_FILES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
]

/** Whether a variable has a value that means yes. */
export const isTrue = (v: string | undefined): boolean => /^(1|t|true|y|yes|on)$/i.test(v ?? '')

/**
 * Finds the files, directory and variables of a project. Flags take precedence over the environment, and the
 * environment over .env.
 */
export function findProject(disk: Files, r: ProjectRequest, warn: (text: string) => void): FoundProject {
  const here = (path: string): string => (path === '-' ? path : posix.resolve(r.workingDirectory, path))
  const given = r.projectDirectory ? here(r.projectDirectory) : null
  const directoryOf = (files: readonly string[]): string => {
    const first = files.find((f) => f !== '-')
    return given ?? (first ? posix.dirname(first) : r.workingDirectory)
  }
  const { environment } = r
  const own = new Map<string, string>()
  const lookup = (name: string): string | undefined => environment[name] ?? own.get(name)
  const envFiles =
    r.envFiles.length > 0 ? r.envFiles : (environment.COMPOSE_ENV_FILES?.split(',').filter(Boolean) ?? [])
  const fileVariables = new Map<string, ReadonlyMap<string, string>>()
  const readVariables = (directory: string): void => {
    if (envFiles.length === 0 && isTrue(environment.COMPOSE_DISABLE_ENV_FILE)) return
    for (const path of envFiles.length > 0 ? envFiles.map(here) : [posix.join(directory, '.env')]) {
      const bytes = disk.read(path)
      if (!bytes && envFiles.length > 0) throw composeError(`no such file: ${path} (--env-file)`)
      if (!bytes) continue
      fileVariables.set(path, parseEnvFile(bytes, path, lookup, warn))
      for (const [k, v] of fileVariables.get(path)!) own.set(k, v)
    }
  }
  let files = r.files.map(here)
  // The variables come first, because .env can name the files.
  readVariables(directoryOf(files))
  const named = lookup('COMPOSE_FILE')
  const namedIn = files.length === 0 && named ? [directoryOf([])] : []
  if (files.length === 0 && named) files = named.split(lookup('COMPOSE_PATH_SEPARATOR') || ':').map(here)
  if (files.length === 0) {
    files = defaultFiles(disk, given ?? r.workingDirectory, warn)
    if (directoryOf(files) !== directoryOf([])) readVariables(directoryOf(files))
  }
  const profiles = r.profiles.length > 0 ? r.profiles : (lookup('COMPOSE_PROFILES')?.split(',') ?? [])
  const dotEnvPaths = [...new Set([...namedIn, directoryOf(files)])].map((directory) => posix.join(directory, '.env'))
  let repeated: ReadonlySet<string> | undefined
  return {
    files,
    envFiles: [...fileVariables.keys()],
    fileVariables,
    namesEnvFiles: envFiles.length > 0,
    dotEnvPaths,
    repeatsDotEnv(name) {
      repeated ??= new Set(dotEnvPaths.flatMap((path) => repeatedVariables(disk, path, environment)))
      return repeated.has(name)
    },
    directory: directoryOf(files),
    name: r.name ?? lookup('COMPOSE_PROJECT_NAME') ?? null,
    lookup,
    profiles: chosenProfiles(profiles.map((p) => p.trim())),
    separator: r.isCompatible || isTrue(lookup('COMPOSE_COMPATIBILITY')) ? '_' : '-',
  }
}

/** Returns the variables of a file that the shell has with the same value. A line such as TAG=${TAG:-latest} counts with its default. */
function repeatedVariables(disk: Files, path: string, environment: ProjectRequest['environment']): string[] {
  try {
    const bytes = disk.read(path) ?? new Uint8Array()
    const withShell = parseEnvFile(bytes, path, (name) => environment[name])
    const own = parseEnvFile(bytes, path, (name) => (withShell.has(name) ? undefined : environment[name]))
    return [...own].flatMap(([name, value]) => (environment[name] === value ? name : []))
  } catch {
    // A file that is invalid without the shell's values cannot have given the shell those.
    return []
  }
}

/**
 * The project file in this directory or in the nearest one above, with the override file beside it. Empty if there is
 * none.
 */
function defaultFiles(disk: Files, from: string, warn: (text: string) => void): string[] {
  for (let directory = from; ; directory = posix.dirname(directory)) {
    const existing = (names: readonly string[]): string[] =>
      names.map((n) => posix.join(directory, n)).filter((f) => disk.read(f) !== null)
    const [main, ...others] = existing(NAMES)
    if (main) {
      if (others.length > 0) warn(`there are several project files: ${main} is used, not ${others.join(', ')}`)
      return [main, ...existing(OVERRIDE_FILES).slice(0, 1)]
    }
    if (directory === posix.dirname(directory)) return []
  }
}
