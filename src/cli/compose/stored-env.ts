// Fetches the variables that the cluster stores for a project, for the commands that read it (docs/reference/env.md).
import { existsSync } from 'node:fs'
import { isUnknownRoute } from '../../common/api/engine-client.js'
import type { StackEnvJson } from '../../common/api/stack-env.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from './context.js'

const NO_ENV: StackEnvJson = { Version: 0, Variables: [], Pending: [] }

/** The verbs of `compose` that work on this machine's images, also for a deployed project. */
const IMAGE_VERBS = ['build', 'pull', 'push']

export const envPath = (stack: string): string => `/shoal/stacks/${encodeURIComponent(stack)}/env`

/** Reads a stack's variables. With `copyOf`, reads those that it has once it is a new copy of that stack. */
export const fetchEnv = (api: Pick<Api, 'get'>, stack: string, copyOf?: string): Promise<StackEnvJson> =>
  api.get<StackEnvJson>(envPath(stack), copyOf ? { copyOf } : undefined).catch((error: unknown) => {
    // No stack has any while a manager lacks the route.
    if (isUnknownRoute(error)) return NO_ENV
    throw error
  })

/**
 * Has the context read the project with its stored variables, if it has any. If the managers cannot say, `load` reads
 * the project first, so that a mistake in its files is reported without them.
 */
export async function useStoredEnv(context: Context, load: () => unknown, copyOf?: string): Promise<StackEnvJson> {
  const name = context.projectName()
  const fetch = async (): Promise<StackEnvJson> => fetchEnv(await context.api(), name, copyOf)
  const env = await fetch().catch((error: unknown) => {
    try {
      load()
    } catch (mistake) {
      if (!lacksVariables(mistake)) throw mistake
      throw error
    }
    // The requests that follow have the better message for a host that is no manager, or a user without rights.
    if (error instanceof ApiError && error.status !== 0) return NO_ENV
    throw error
  })
  context.useVariables(variablesOf(env))
  return env
}

/**
 * Does the same for a verb of `compose`, if that acts on the project's stack. A user who may not read the variables gets
 * by without the files. The verb itself reports what fails here.
 */
export async function useStoredEnvForVerb(context: Context, verb: string): Promise<void> {
  try {
    const { files, envFiles } = context.projectFiles()
    if (files.length === 0 || (IMAGE_VERBS.includes(verb) && envFiles.some((path) => existsSync(path)))) return
    // Asking for the stack lets another manager serve the command, which has other images.
    const deployed = IMAGE_VERBS.includes(verb) ? null : await context.deployed()
    if (deployed && !(deployed.IsDeployed && deployed.IsManager)) return
    const name = context.projectName()
    const variables = variablesOf(await fetchEnv(await context.api(), name))
    if (variables && (await context.containers(name)).length === 0) context.useVariables(variables)
  } catch (error) {
    if (!(error instanceof ApiError || error instanceof Exit)) throw error
    if (error instanceof ApiError && error.status === 403) context.toleratesError = lacksVariables
  }
}

const variablesOf = ({ Version, Variables }: StackEnvJson): Map<string, string> | null =>
  Version === 0 ? null : new Map(Variables.map(({ Name, Value }) => [Name, Value]))

/** Whether a project could not be read for the lack of its .env, or of a variable. */
const lacksVariables = (error: unknown): boolean =>
  error instanceof Exit && /no such file: .*\/\.env\b(?!\.)|required variable/.test(error.message)
