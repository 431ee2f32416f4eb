import type { Completion, CompletionSource } from './values.js'

/** Names of the services of the project in this directory. Its files are only read when a completion is asked for. */
const SERVICES: CompletionSource = async (cli) => {
  const { Context } = await import('../compose/context.js')
  const quiet = { ...cli, err: () => {} }
  const context = new Context(quiet, () => ({ ansi: 'never', progress: 'quiet' }))
  // A checkout of a project with stored variables has no .env.
  if (context.projectFiles().envFiles.length === 0) context.useVariables(new Map())
  const { services, disabled } = context.fullProject({ isChecked: false })
  return Object.entries({ ...services, ...disabled }).map(([name, s]): Completion => [name, s.image])
}

const ONE = ['attach', 'exec', 'port', 'run']
const SOME = [
  'build',
  'config',
  'create',
  'down',
  'events',
  'images',
  'kill',
  'logs',
  'pause',
  'ps',
  'pull',
  'push',
  'restart',
  'rm',
  'start',
  'stats',
  'stop',
  'top',
  'unpause',
  'up',
  'wait',
  'watch',
]

/** The arguments of each verb of `compose`, for the completion. */
export const COMPOSE_ARGUMENTS: Readonly<Record<string, readonly (CompletionSource | '...')[]>> = {
  ...Object.fromEntries(ONE.map((v) => [`compose ${v}`, [SERVICES]])),
  ...Object.fromEntries(SOME.map((v) => [`compose ${v}`, [SERVICES, '...']])),
}
