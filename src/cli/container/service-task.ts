import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { runningTaskNames } from '../task-rows.js'

/** How many tasks an error lists. */
const NAMES_MAX = 5

/**
 * Calls `use` for a container. If there is no such container but a service of that name with one running task, it is
 * called again for that task. The daemon cannot do this: `docker inspect NAME` relies on its 404 to go on to services.
 */
export async function orServiceTask<T>(api: Api, name: string, use: (container: string) => Promise<T>): Promise<T> {
  try {
    return await use(name)
  } catch (e) {
    if ((e as { status?: number }).status !== 404) throw e
    // Without such a service, or on a node that is no manager, the first error is the right one.
    const tasks = await runningTaskNames(api, name).catch(() => null)
    if (tasks === null) throw e
    const [first] = tasks
    if (first === undefined) throw new Exit(1, `service ${name} has no running task: see shoal service ps ${name}`)
    if (tasks.length === 1) return use(first)
    const names = `${tasks.slice(0, NAMES_MAX).join(', ')}${tasks.length > NAMES_MAX ? ', ...' : ''}`
    throw new Exit(1, `service ${name} has ${tasks.length} running tasks; name one of them: ${names}`)
  }
}
