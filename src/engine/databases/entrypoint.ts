// Finds the database servers that a container's command starts, through wrappers and shell scripts.
import { posix } from 'node:path'
import { POSTGRES_FILES, resolvePath, SERVERS, type ServerData, serverData } from './server-options.js'
import { expandValue, expandWord, parseScript, type ShellCommand, type ShellState, UNKNOWN } from './shell-script.js'

export interface ExpectedServer extends ServerData {
  /** False if that depends on a condition in a script. */
  readonly isCertain: boolean
  /** Its arguments and its working directory at its start, if they are known. They may contain `UNKNOWN`. */
  readonly start?: { readonly args: readonly string[]; readonly cwd: string }
}

/** What a command is expected to do. */
export interface Expectation {
  readonly servers: readonly ExpectedServer[]
  /** Whether it may start a server in a way that cannot be followed. */
  readonly mayStartServer: boolean
  /** Whether this environment variable may decide which server it starts. */
  readonly dependsOn: (name: string) => boolean
}

export interface ContainerCommand {
  readonly argv: readonly string[]
  readonly env: readonly string[]
  readonly cwd: string
  /** Whether its scripts have run, and so have written their configuration files. */
  readonly hasRun: boolean
  /** The text of a file in the container; "" for a binary or large one, and null if there is none. */
  readonly read: (path: string) => Promise<string | null>
}

interface Process extends ShellState {
  cwd: string
  isCertain: boolean
}

// The work for one container is bounded, whatever its image contains.
const READS_MAX = 400
const SCRIPT_CHARS_MAX = 512 * 1024
const COMMANDS_MAX = 2000
const WORDS_MAX = 128
const DEPTH_MAX = 12
const SHELL = /^(ba|a|da|k|z)?sh$/
const SHEBANG = /^#!.*[/ ](ba|a|da|k|z)?sh\b/
const ASSIGNMENT = /^([A-Za-z_]\w*)=(.*)$/s
/** Programs that run the command in their arguments. */
const WRAPPER =
  /^(exec|exec_as_user|env|gosu|su-exec|setpriv|runuser|su|sudo|chpst|(s6-)?setuidgid|tini(-static)?|dumb-init|docker-init|catatonit|nice|ionice|nohup|setsid|numactl|taskset|stdbuf|busybox)$/
/** Those whose first operand is a user. */
const TAKES_USER = /^(exec_as_user|gosu|su-exec|(s6-)?setuidgid|su)$/
const OPTION_WITH_VALUE = /^(-[un]|--(user|reuid|regid|groups|inh-caps|bounding-set))$/
/** Programs that write to the files in their arguments. */
const EDITOR = /^(sed|cp|mv|ln|tee|install|perl|python3?|gomplate)$/
/** Variables of database images. */
const IMAGE_VARIABLE = /^(PGDATA|POSTGRESQL_(DATA|VOLUME)_DIR|(REDIS|VALKEY)_(VERSION|DATA_DIR))$/
/** The scripts of Bitnami's PostgreSQL images. Their libraries are too long and conditional to follow. */
const BITNAMI_SCRIPT = /^\/opt\/bitnami\/scripts\/postgresql(-repmgr)?\/(entrypoint|run)\.sh$/

export async function expectedServers(command: ContainerCommand): Promise<Expectation> {
  const variables = new Map(command.env.flatMap((entry) => assignmentOf(entry)))
  const reader = new EntrypointReader(command)
  const servers = await reader.run(command.argv, { argv: [], variables, cwd: command.cwd, isCertain: true }, 0)
  const names = [...variables.keys(), ...reader.assigned]
  return {
    servers,
    mayStartServer: servers.length > 0 || names.some((name) => IMAGE_VARIABLE.test(name)),
    dependsOn: (name) => servers.length === 0 || IMAGE_VARIABLE.test(name) || reader.scripts.includes(name),
  }
}

class EntrypointReader {
  /** The names of the variables that scripts set. */
  readonly assigned = new Set<string>()
  /** The text of all scripts that were read. */
  scripts = ''
  /** The files that earlier commands may change. */
  readonly #changed = new Set<string>()
  readonly #files = new Map<string, string | null>()
  #commands = 0

  constructor(private readonly container: ContainerCommand) {}

  async run(command: readonly string[], parent: Process, depth: number): Promise<ExpectedServer[]> {
    const process = { ...parent, variables: new Map(parent.variables) }
    const argv = unwrap(command, process.variables)
    const [program, ...args] = argv
    if (program === undefined || depth > DEPTH_MAX) return []
    const readConfig = async (path: string): Promise<string | null> =>
      this.#changed.has(path) && !this.container.hasRun ? null : this.#read(path)
    const server = await serverData({ ...process, argv, readConfig })
    if (server) return [{ ...server, isCertain: process.isCertain, start: { args, cwd: process.cwd } }]
    const bitnamiScript = BITNAMI_SCRIPT.exec(program)?.[2]
    if (bitnamiScript === 'entrypoint') return this.run(args, process, depth + 1)
    if (bitnamiScript === 'run') return [await this.#bitnamiServer(process, depth)]
    if (SHELL.test(posix.basename(program))) {
      const first = args.findIndex((arg, i) => !/^[-+]/.test(arg) && !/^[-+]\w*o$/.test(args[i - 1] ?? ''))
      if (first < 0) return []
      const isInline = args.slice(0, first).some((arg) => /^-\w*c/.test(arg))
      const text = isInline ? args[first]! : (await this.#find(args[first]!, process, ['.']))?.text
      return this.#script(text ?? '', Object.assign(process, { argv: args.slice(first + Number(isInline)) }), depth)
    }
    const file = await this.#find(program, process)
    if (file && SHEBANG.test(file.text))
      return this.#script(file.text, Object.assign(process, { argv: [file.path, ...args] }), depth)
    if (EDITOR.test(posix.basename(program))) for (const arg of args) this.#changed.add(resolvePath(process.cwd, arg))
    return []
  }

  /** The server of Bitnami's run.sh. One script has the defaults of its variables. */
  async #bitnamiServer(shell: Process, depth: number): Promise<ExpectedServer> {
    const { isCertain, variables, cwd } = shell
    const given = new Map(variables)
    await this.#script((await this.#read('/opt/bitnami/scripts/postgresql-env.sh')) ?? '', shell, depth)
    const known = (name: string): string | undefined =>
      [variables.get(name), given.get(name)].find((value) => value && !value.includes(UNKNOWN))
    const directory = known('POSTGRESQL_DATA_DIR') ?? `${known('POSTGRESQL_VOLUME_DIR') ?? '/bitnami/postgresql'}/data`
    return { kind: 'PostgreSQL', directory: resolvePath(cwd, directory), files: POSTGRES_FILES, isCertain }
  }

  async #script(text: string, shell: Process, depth: number): Promise<ExpectedServer[]> {
    const servers: ExpectedServer[] = []
    const { isCertain } = shell
    if (depth > DEPTH_MAX || this.scripts.length + text.length > SCRIPT_CHARS_MAX) return []
    this.scripts += text
    for (const command of parseScript(text)) {
      if (++this.#commands > COMMANDS_MAX || command.words.length > WORDS_MAX || shell.argv.length > WORDS_MAX) break
      const { words, files, isConditional } = command
      for (const file of files) this.#changed.add(resolvePath(shell.cwd, expandValue(file, shell)))
      if (this.#changeState(command, shell)) continue
      const argv = words.flatMap((word) => (ASSIGNMENT.test(word) ? expandValue(word, shell) : expandWord(word, shell)))
      const [name, operand = ''] = argv
      if (name === '.' || name === 'source') {
        const sourced = isConditional ? null : await this.#find(operand, shell, ['.'])
        servers.push(...(await this.#script(sourced?.text ?? '', shell, depth + 1)))
        continue
      }
      // The script runs itself again, as another user.
      if (argv.some((arg) => arg === shell.argv[0]) || words.some((word) => word.includes('BASH_SOURCE'))) continue
      // Images put `exec "$@"` in a function or branch, and reach it with any command that exists.
      if (name === 'exec' && (await this.#runsArguments(argv, shell)))
        return [...servers.filter((s) => s.isCertain), ...(await this.run(argv, { ...shell, isCertain }, depth + 1))]
      servers.push(...(await this.run(argv, { ...shell, isCertain: shell.isCertain && !isConditional }, depth + 1)))
      const isEnd = (name === 'exec' && argv.length > 1) || (name === 'exit' && /^0?$/.test(operand))
      if (isEnd && !isConditional) break
      if (isEnd) shell.isCertain = false
    }
    return servers
  }

  /** Whether the command is the script's own arguments, and these name a program. */
  async #runsArguments(argv: readonly string[], shell: Process): Promise<boolean> {
    const [program] = unwrap(argv, new Map())
    if (program === undefined || program !== unwrap(shell.argv.slice(1), new Map())[0]) return false
    return SERVERS.has(posix.basename(program)) || (await this.#find(program, shell)) !== null
  }

  /** Applies an assignment, `cd`, `set --` or `shift`. False for any other command. */
  #changeState({ words, isConditional }: ShellCommand, shell: Process): boolean {
    const [name = '', ...operands] = words
    const expanded = (): string[] => operands.flatMap((word) => expandWord(word, shell))
    if (name === 'cd') shell.cwd = resolvePath(shell.cwd, isConditional ? UNKNOWN : (expanded()[0] ?? UNKNOWN))
    else if (name === 'shift') {
      if (!isConditional) shell.argv = [shell.argv[0] ?? '', ...shell.argv.slice(1 + Number(expanded()[0] ?? 1))]
    } else if (name === 'set' && operands[0] === '--') {
      const args = expanded().slice(1)
      // Images put their server in front of options, or of a configuration file.
      const addsServer = SERVERS.has(args[0] ?? '') && /^-|\.conf$|^$/.test(shell.argv[1] ?? '')
      if (!isConditional || addsServer) shell.argv = [shell.argv[0] ?? '', ...args]
    } else if (/^(export|readonly|declare|local)$/.test(name) || words.every((word) => ASSIGNMENT.test(word)))
      for (const [key, word] of words.flatMap(assignmentOf)) {
        const value = expandValue(word, shell)
        shell.variables.set(key, isConditional && value !== shell.variables.get(key) ? UNKNOWN : value)
        this.assigned.add(key)
      }
    else return false
    return true
  }

  async #find(name: string, shell: Process, first: string[] = []): Promise<{ path: string; text: string } | null> {
    const directories = name.includes('/') ? ['.'] : [...first, ...(shell.variables.get('PATH') ?? '').split(':')]
    for (const directory of directories.slice(0, WORDS_MAX)) {
      const path = resolvePath(resolvePath(shell.cwd, directory), name)
      const text = await this.#read(path)
      if (text !== null) return { path, text }
    }
    return null
  }

  async #read(path: string): Promise<string | null> {
    if (!this.#files.has(path) && !path.includes(UNKNOWN) && this.#files.size < READS_MAX)
      this.#files.set(path, await this.container.read(path))
    return this.#files.get(path) ?? null
  }
}

function assignmentOf(word: string): [string, string][] {
  const match = ASSIGNMENT.exec(word)
  return match ? [[match[1]!, match[2]!]] : []
}

/** The command without the programs that only run it. The assignments in front of it go to `variables`. */
function unwrap(command: readonly string[], variables: Map<string, string>): readonly string[] {
  const argv = [...command]
  for (;;) {
    while (ASSIGNMENT.test(argv[0] ?? '')) variables.set(...assignmentOf(argv.shift()!)[0]!)
    const name = posix.basename(argv[0] ?? '')
    if (!WRAPPER.test(name)) return argv
    const script = argv.findIndex((arg) => arg === '-c' || arg === '--command')
    if (script > 0 && /^(su|runuser)$/.test(name) && !argv.slice(0, script).includes('--'))
      return ['sh', '-c', argv[script + 1] ?? '']
    argv.shift()
    while (/^-|^\d+$/.test(argv[0] ?? '') && !TAKES_USER.test(name))
      if (OPTION_WITH_VALUE.test(argv.shift()!)) argv.shift()
    if (TAKES_USER.test(name)) argv.shift()
  }
}
