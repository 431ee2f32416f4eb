// `shoal env`: the variables that the cluster stores for a project (docs/reference/env.md).
import { resolve } from 'node:path'
import type { EnvEntryJson, EnvUpdateJson, EnvUpdateResultJson, StackEnvJson } from '../../common/api/stack-env.js'
import { printable } from '../../common/printable.js'
import { ENV_FILE, isComposeVariable, variableList } from '../../common/rules/stack-env.js'
import { envFileText } from '../../compose/index.js'
import { type Cli, type Command, collect, confirm, Exit, type ListFlags, printList } from '../command.js'
import { Context, type ProjectFlags } from '../compose/context.js'
import { envPath } from '../compose/stored-env.js'
import { ago } from '../format/units.js'
import { readAssignments, readEnvFiles } from './input.js'
import { localVariables } from './local-env.js'
import { checkRepository } from './repository.js'

type Flags = Pick<ProjectFlags, 'file' | 'projectName' | 'projectDirectory'>

/** A project's stack, and its variables when the command began. */
interface Target {
  readonly context: Context
  readonly stack: string
  readonly env: StackEnvJson
}

const COLUMNS = { Name: 'NAME', Status: 'STATUS', UpdatedAt: 'UPDATED', Author: 'USER' }

const projectFlags = (command: Command): Command =>
  command
    .option('-f, --file <file>', 'path to a Compose file', collect)
    .option('--project-directory <path>', "the project's directory (default: the first file's)")
    .option('-p, --project-name <name>', 'the name of the project and of its stack')

/** Registers the verbs of `env`. The flags that choose the project may come before the verb, as in `compose`, or after it. */
export function registerEnv(parent: Command, cli: Cli): void {
  projectFlags(parent)
  const verb = (name: string, text: string): Command => projectFlags(parent.command(name).description(text))
  const open = (flags: Flags): Promise<Target> => openProject(cli, { ...(parent.opts() as Flags), ...flags })
  verb('import', 'Store the variables of .env files, or of standard input for "-"')
    .argument('[file...]')
    .option('--force', 'replace deployed values in a first import, or stored ones with those of the local .env')
    .action(async (files: string[], flags: Flags & { force?: boolean }) =>
      importFiles(await open(flags), files, flags.force),
    )
  verb('set', 'Set variables as NAME=VALUE, or one NAME from standard input')
    .argument('<variable...>')
    .action(async (args: string[], flags: Flags) => {
      const variables = await readAssignments(cli, args)
      const target = await open(flags)
      await update(target, { Set: entriesOf(variables), Initial: await initialEntries(target, variables) })
    })
  verb('unset', 'Remove variables')
    .argument('[name...]')
    .option('--all', 'remove all variables, so that deploys read the local .env again')
    .option('--force', 'with --all: do not prompt for confirmation')
    .action(async (names: string[], flags: Flags & Record<'all' | 'force', boolean | undefined>) => {
      if (names.length > 0 === Boolean(flags.all)) throw new Exit(1, 'give either the names of variables, or --all')
      if (flags.force && !flags.all)
        throw new Exit(1, '--force needs --all: the removal of some variables does not ask')
      const target = requireStored(await open(flags))
      await (flags.all ? removeAll(target, flags.force) : update(target, { Unset: [...new Set(names)] }))
    })
  verb('ls', 'List variables without their values')
    .alias('list')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display names')
    .action(async (flags: Flags & ListFlags) => list(await open(flags), flags))
  verb('get', "Print a variable's value, or all variables as a .env file")
    .argument('[name]')
    .action(async (name: string | undefined, flags: Flags) => {
      const { stack, env } = requireStored(await open(flags))
      const variables = valuesOf(env)
      if (name !== undefined && !variables.has(name))
        throw new Exit(1, `stack ${stack} has no variable ${printable(name)}: see shoal env ls`)
      cli.out(name === undefined ? envFileText(variables) : `${variables.get(name)}\n`, 'data')
    })
}

async function openProject(cli: Cli, flags: Flags): Promise<Target> {
  const context = new Context(cli, () => ({ ...flags, ansi: 'auto', progress: 'auto' }))
  // What Compose says about the local files concerns a deploy.
  context.warn = () => {}
  const { files, name } = context.projectFiles()
  if (files.length === 0 && !name)
    throw new Exit(1, "no Compose file found: run the command in the project's directory, or name the project with -p")
  await context.keepResolvedDirectory()
  const stack = context.projectName()
  if (!flags.projectName) await checkRepository(context, stack)
  return { context, stack, env: await (await cli.api()).get<StackEnvJson>(envPath(stack)) }
}

function requireStored(target: Target): Target {
  if (target.env.Version > 0) return target
  throw new Exit(1, `stack ${target.stack} has no stored variables: store them with "shoal env import ${ENV_FILE}"`)
}

const valuesOf = ({ Variables }: StackEnvJson): Map<string, string> =>
  new Map(Variables.map(({ Name, Value }) => [Name, Value]))

const entriesOf = (variables: ReadonlyMap<string, string>): EnvEntryJson[] =>
  [...variables].map(([Name, Value]) => ({ Name, Value }))

const isStorable = ({ Name }: EnvEntryJson): boolean => !isComposeVariable(Name)

const initialEntries = async ({ context, env }: Target, given: ReadonlyMap<string, string>): Promise<EnvEntryJson[]> =>
  env.Version > 0 ? [] : entriesOf(await localVariables(context, given)).filter(isStorable)

async function importFiles(target: Target, files: readonly string[], isForced = false): Promise<void> {
  const { context, stack, env } = target
  const warn = (text: string): void => context.cli.err(`WARNING: ${text}\n`)
  const paths = files.length > 0 ? files : context.projectFiles().dotEnvPaths.slice(0, 1)
  const stored = valuesOf(env)
  const variables = readEnvFiles(paths, stored, warn)
  const replaced = [...variables].flatMap(([name, value]) => ((stored.get(name) ?? value) === value ? [] : name))
  // Once a project has stored variables, its local file usually has the values for development.
  if (replaced.length > 0 && !isForced && paths.some((path) => context.isEnvFile(resolve(path))))
    throw new Exit(
      1,
      `the local ${ENV_FILE} would replace the stored values of ${variableList(replaced)} in stack ${stack}. To change single variables, use "shoal env set". If the file has the values for this stack, add --force`,
    )
  await update(target, { Set: entriesOf(variables).filter(isStorable), IsImport: true }, isForced)
  const skipped = [...variables.keys()].filter(isComposeVariable)
  if (skipped.length > 0)
    warn(
      `each checkout needs ${variableList(skipped)} in its shell or its own ${ENV_FILE}, since COMPOSE_* is not stored`,
    )
}

/** Sends a change, and says what it has done. */
async function update({ context, stack }: Target, body: EnvUpdateJson, force = false): Promise<void> {
  const { cli } = context
  const { Changed, Initial } = await (await cli.api()).post<EnvUpdateResultJson>(envPath(stack), {
    body,
    ...(force && { query: { force } }),
  })
  if (Initial.length > 0) cli.out(`Imported ${variableList(Initial)} from the local ${ENV_FILE}\n`)
  cli.out(
    Changed.length > 0
      ? `${body.Unset ? 'Unset' : 'Set'} ${variableList(Changed)} in stack ${stack}. That takes effect with the next "shoal deploy"\n`
      : `Stack ${stack} has these values already\n`,
  )
}

async function removeAll({ context: { cli }, stack }: Target, isForced: boolean | undefined): Promise<void> {
  await confirm(cli, isForced, `This will remove all stored variables of stack ${stack}.`)
  await (await cli.api()).delete(envPath(stack))
  cli.out(`Removed the variables of stack ${stack}. Its deploys read the local ${ENV_FILE} again\n`)
}

function list({ context: { cli }, stack, env }: Target, flags: ListFlags): void {
  const rows = env.Variables.map(({ Name, Author, UpdatedAt }) => ({
    Name,
    Status: env.Pending.includes(Name) ? 'deploy due' : 'stored',
    UpdatedAt: ago(Date.now() - Date.parse(UpdatedAt)),
    Author,
  }))
  printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Name' }, flags)
  const unset = new Set(env.Pending).difference(valuesOf(env))
  if (unset.size > 0) cli.err(`Stack ${stack} runs with ${variableList([...unset])} until the next deploy\n`)
}
