// The part of a build's interface that its modules declare: commands, flags, settings and labels.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Command } from 'commander'
import type { Cli } from '../../src/cli/command.js'
import { type Entry, entry } from './interface-list.js'

export const DECLARED_KINDS: readonly string[] = ['commands', 'flags', 'settings', 'labels']

const load = <T>(checkout: string, module: string): Promise<T> =>
  import(pathToFileURL(resolve(checkout, 'build/src', module)).href) as Promise<T>

/** `checkout` is built, and may be of any release. */
export async function declaredEntries(checkout: string): Promise<Entry[]> {
  return [...(await commandEntries(checkout)), ...(await daemonEntries(checkout)), ...labelEntries(checkout)]
}

export async function commandEntries(checkout: string): Promise<Entry[]> {
  const { NOUNS, WORDS } = await load<typeof import('../../src/cli/commands.js')>(checkout, 'cli/commands.js')
  const flags = await load<typeof import('../../src/cli/flags.js')>(checkout, 'cli/flags.js')
  const { globalFlags } = await load<typeof import('../../src/cli/global-flags.js')>(checkout, 'cli/global-flags.js')
  const cli = { flags: {}, out() {}, err() {} } as unknown as Cli
  const entries = entriesOf('shoal', globalFlags(new flags.Command('shoal')))
  for (const [name, { load: loadCommand }] of Object.entries({ ...WORDS, ...NOUNS })) {
    const program = new flags.Command('shoal')
    const register = await loadCommand()
    register(name in NOUNS ? program.command(name) : program, cli)
    // A module may declare further commands, which the program does not offer under this name.
    const command = program.commands.find((c) => c.name() === name)!
    entries.push(entry('commands shoal', name), ...entriesOf(`shoal ${name}`, command))
  }
  return entries
}

/** Hidden flags do not count. A short flag is listed with its meaning: `-f=--force`. */
function entriesOf(path: string, command: Command): Entry[] {
  const flags = command.options
    .filter(({ hidden }) => !hidden)
    .flatMap(({ short, long }) => (short && long ? [long, `${short}=${long}`] : [long ?? short!]))
  return [
    ...flags.map((flag) => entry(`flags ${path}`, flag)),
    ...command.commands.flatMap((sub) => [
      ...[sub.name(), ...sub.aliases()].map((name) => entry(`commands ${path}`, name)),
      ...entriesOf(`${path} ${sub.name()}`, sub),
    ]),
  ]
}

interface Schema {
  readonly properties?: Readonly<Record<string, Schema>>
  readonly items?: Schema
  readonly additionalProperties?: Schema | boolean
  readonly enum?: readonly unknown[]
}

async function daemonEntries(checkout: string): Promise<Entry[]> {
  const { daemonCommand } = await load<typeof import('../../src/daemon/options.js')>(checkout, 'daemon/options.js')
  const settings = await load<typeof import('../../src/daemon/settings.js')>(checkout, 'daemon/settings.js')
  const keys = [
    ...settings.SETTINGS.flatMap(({ key, kind }) => keysOf(key, kind.schema)),
    ...settings.FILE_ONLY.flatMap(({ key, schema }) => keysOf(key, schema)),
  ]
  return [...entriesOf('shoald', daemonCommand('')), ...keys.map((key) => entry('settings daemon.json', key))]
}

/** A key, the keys below it, and the values of enumerations. */
function keysOf(key: string, { properties = {}, items, additionalProperties, enum: values = [] }: Schema): string[] {
  return [
    key,
    ...values.map((value) => `${key}=${value}`),
    ...Object.entries(properties).flatMap(([name, schema]) => keysOf(`${key}.${name}`, schema)),
    ...(items ? keysOf(key, items) : []),
    ...(typeof additionalProperties === 'object' ? keysOf(`${key}.*`, additionalProperties).slice(1) : []),
  ]
}

function textsIn(dir: string, extension: string): string[] {
  if (!existsSync(dir)) return []
  const files = readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith(extension))
  return files.map((name) => readFileSync(join(dir, name), 'utf8'))
}

const FILE_NAME = /\.(deb|git|gpg|node|slice|sock|sources|tar\.gz)$/

/** The labels that both the manual and the code have. A module may join one from its prefix and its last word. */
function labelEntries(checkout: string): Entry[] {
  const manual = ['docs/manual', 'docs/reference'].flatMap((dir) => textsIn(join(checkout, dir), '.md')).join('\n')
  const documented = new Set(manual.match(/(?<![\w/.-])shoal(\.[a-z][a-z-]*)+/g))
  const modules = textsIn(join(checkout, 'build/src'), '.js')
  const isInCode = (label: string): boolean => {
    const [, prefix, word] = /^(.*)\.(.*)$/.exec(label)!
    const hasParts = (code: string): boolean =>
      prefix !== 'shoal' && code.includes(`'${prefix}'`) && (code.includes(`'${word}'`) || code.includes(`}.${word}\``))
    return modules.some((code) => code.includes(`'${label}'`) || hasParts(code))
  }
  return [...documented].filter((name) => !FILE_NAME.test(name) && isInCode(name)).map((name) => entry('labels', name))
}
