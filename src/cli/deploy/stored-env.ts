// What a project's stored variables add to `shoal deploy` (docs/reference/env.md, "Deploys").
import { relative } from 'node:path'
import type { StackEnvJson } from '../../common/api/stack-env.js'
import { ENV_FILE, isComposeVariable, variableList } from '../../common/rules/stack-env.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'

/**
 * Returns the lines of the plan that say where the variables are from. `used` are those that the Compose files use.
 *
 * @throws Exit if a file of `--env-file` has other values than the cluster
 */
export function storedEnvLines(context: Context, env: StackEnvJson, used: readonly string[]): string[] {
  if (env.Version === 0) return []
  const stored = new Map(env.Variables.map(({ Name, Value }) => [Name, Value]))
  const differs = (name: string, value: string | undefined): boolean =>
    value !== undefined && (stored.get(name) ?? value) !== value
  const lines = [`Variables: ${stored.size} stored in the cluster, in place of ${ENV_FILE}`]
  for (const [path, variables] of context.projectFiles().fileVariables) {
    const shown = relative(context.workingDirectory, path)
    const names = [...variables.keys()].filter((name) => !isComposeVariable(name))
    if (!context.projectFiles().namesEnvFiles || context.isEnvFile(path)) {
      const lacking = names.filter((name) => !stored.has(name))
      lines.push(`  The local ${shown} is ignored, except for COMPOSE_*`)
      if (lacking.length > 0) lines.push(`  The cluster does not have its ${variableList(lacking)}`)
      continue
    }
    const others = names.filter((name) => differs(name, variables.get(name)))
    if (others.length > 0)
      throw new Exit(
        1,
        `${shown} and the cluster have different values of ${variableList(others)}. To deploy the cluster's, leave out that file. To deploy the file's, store them first: shoal env import ${shown}`,
      )
  }
  const overridden = used.filter((name) => differs(name, context.projectFiles().lookup(name)))
  if (overridden.length > 0) lines.push(`  The shell overrides ${variableList(overridden)} in the Compose files`)
  return lines
}
