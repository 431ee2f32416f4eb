import { hasContext } from '../context/store.js'
import { contextName, type HostFlags, resolveTarget } from '../host.js'

/** Returns the lab of the engine that flags, environment and current context choose, or null. */
export async function currentLab(flags: HostFlags): Promise<string | null> {
  const { labOfEngine } = await import('../../lab/index.js')
  const context = contextName(flags)
  // DOCKER_CONTEXT may name the context that a later `lab up` creates.
  if (context !== 'default' && !flags.context && !hasContext(context)) return null
  return labOfEngine(resolveTarget(flags).host)
}

/** Returns the lab that a command acts on. `name` is its --name, and `flags` are the global ones. */
export async function resolveLab(
  name: string | undefined,
  flags: HostFlags,
  { removes = false } = {},
): Promise<string> {
  if (name !== undefined) return name
  const { chooseLab, labNames } = await import('../../lab/index.js')
  return chooseLab({ current: await currentLab(flags), labs: labNames(), removes })
}
