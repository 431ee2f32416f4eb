import { existsSync } from 'node:fs'
import { readBounded } from '../common/bounded-read.js'
import { Exit } from '../common/exit.js'
import { fileText, TEXT_FILE_BYTES_MAX } from '../common/file-text.js'
import { composeTargets } from './compose.js'
import { type Definition, readDefinition } from './definition.js'
import { parseJson } from './hcl/json.js'
import { parseHcl } from './hcl/parse.js'
import type { Body, SourceFile } from './hcl/syntax.js'
import { merged, type Target } from './target.js'

const COMPOSE_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
const BAKE_NAMES = ['docker-bake.json', 'docker-bake.hcl', 'docker-bake.override.json', 'docker-bake.override.hcl']

/** The format of a file from standard input or with an unusual name. */
function kindOf({ name, text }: SourceFile): 'compose' | 'json' | 'hcl' {
  if (/\.ya?ml$/i.test(name)) return 'compose'
  if (/\.json$/i.test(name) || /^\s*\{/.test(text)) return 'json'
  // These are the top-level keys of a Compose file.
  return !/\.hcl$/i.test(name) && /^(?:services|name|version|include|x-[\w-]+):/m.test(text) ? 'compose' : 'hcl'
}

function read(name: string): SourceFile {
  let bytes: Buffer
  try {
    bytes = readBounded(name === '-' ? 0 : name, TEXT_FILE_BYTES_MAX)
  } catch (e) {
    throw new Exit(1, `failed to read the bake file: ${(e as Error).message}`)
  }
  return { name: name === '-' ? 'stdin' : name, text: fileText(bytes).replaceAll('\r\n', '\n') }
}

/** Which bake files to read, and with which variables. */
export interface ReadOptions {
  /** The paths. If there are none, all files with the usual names are read. */
  readonly files: readonly string[]
  /** Values of `--var`: NAME=VALUE, or NAME alone for the value in the environment. */
  readonly variables: readonly string[]
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly platform: string
  readonly warn: (text: string) => void
}

function givenVariables(all: readonly string[], environment: ReadOptions['environment']): Map<string, string> {
  return new Map(
    all.flatMap((text): [string, string][] => {
      const [, name = '', value = environment[name]] = /^([^=]*)(?:=([\s\S]*))?$/.exec(text)!
      if (name === '') throw new Exit(1, `invalid --var "${text}": use NAME=VALUE`)
      return value === undefined ? [] : [[name, value]]
    }),
  )
}

/** Reads all files. Later ones override earlier ones. */
export function readFiles(o: ReadOptions): Definition {
  const names = o.files.length > 0 ? o.files : [...COMPOSE_NAMES, ...BAKE_NAMES].filter((name) => existsSync(name))
  if (names.length === 0)
    throw new Exit(1, `couldn't find a bake definition: looked for ${[...COMPOSE_NAMES, ...BAKE_NAMES].join(', ')}`)
  const bodies: Body[] = []
  const projects: string[] = []
  for (const name of names) {
    const file = read(name)
    const kind = kindOf(file)
    if (kind === 'compose') projects.push(name)
    else bodies.push(kind === 'json' ? parseJson(file) : parseHcl(file))
  }
  const set = givenVariables(o.variables, o.environment)
  const usesEnvironment = !/^(?:1|true)$/i.test(o.environment.BUILDX_BAKE_DISABLE_VARS_ENV_LOOKUP ?? '')
  const own = readDefinition(bodies, {
    builtIn: { BAKE_CMD_CONTEXT: '', BAKE_LOCAL_PLATFORM: o.platform },
    given: (name) => set.get(name) ?? (usesEnvironment ? o.environment[name] : undefined),
  })
  if (projects.length === 0) return own
  const services = composeTargets(projects, { ...o.environment, ...Object.fromEntries(set) }, o.warn)
  const targets = new Map<string, Target>(services)
  for (const [name, target] of own.targets) targets.set(name, merged(targets.get(name) ?? {}, target))
  const groups = new Map(own.groups)
  const usual = groups.get('default')
  groups.set('default', { ...usual, targets: [...new Set([...services.keys(), ...(usual?.targets ?? [])])] })
  return { ...own, targets, groups }
}
