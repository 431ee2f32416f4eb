// Removes a sealed copy. The leader does that, so it goes on without this command (docs/reference/copies.md, "Removal").
import type { ProjectRecordJson } from '../../common/api/project.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { pollerFor } from '../polling.js'
import { stackPath } from './history.js'

const POLL_MS = 250
/** How long the same obstacle may last before the command stops waiting, in ms. */
const OBSTACLE_TIMEOUT_MS = 10_000

/** Null for any other stack, and from daemons without copies. */
export const fetchCopy = (api: Pick<Api, 'get'>, stack: string): Promise<ProjectRecordJson['Copy']> =>
  api.get<ProjectRecordJson>(`${stackPath(stack)}/project`).then(
    (record) => record?.Copy ?? null,
    (error: unknown) => {
      if (error instanceof ApiError && [400, 403, 404, 409].includes(error.status)) return null
      throw error
    },
  )

/** Returns false if the stack is no copy. @throws Exit if the removal has to wait for an operator */
export async function removeCopy(cli: Cli, api: Api, stack: string): Promise<boolean> {
  const found = await fetchCopy(api, stack)
  if (!found) return false
  cli.out(`Removing ${stack}, a copy of ${found.Source}, with its data\n`)
  await api.delete(`${stackPath(stack)}/copy`)
  const poller = pollerFor(api, cli)
  const { clock } = poller
  for (let sinceMs = clock.monotonic(); ; await clock.sleep(POLL_MS)) {
    const copy = await fetchCopy({ get: (path) => poller.get(path) } as Pick<Api, 'get'>, stack)
    if (copy?.State !== 'removing') return true
    if (copy.Error === '') sinceMs = clock.monotonic()
    else if (clock.monotonic() - sinceMs > OBSTACLE_TIMEOUT_MS)
      throw new Exit(1, `the copy ${stack} is not removed yet: ${copy.Error}\nThe removal then goes on by itself.`)
  }
}
