// The flags by which a restore chooses what happens with the data of another release.
import { randomUUID } from 'node:crypto'
import type { DeploymentJson } from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import { type ReleaseFlags, requireOneChoice } from '../../common/rules/release-choice.js'
import { ApiError } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { pollerFor } from '../polling.js'

/** How long the leader may take to begin the deployment after a restore, in ms. It waits for other restores and deploys. */
const BEGIN_TIMEOUT_MS = 10 * 60_000

/** The query parameters of a choice. */
export interface ReleaseQuery extends ReleaseFlags {
  /** The ID for the deployment that follows the restore. */
  readonly deployment?: string
}

/** Adds the flags to a command that replaces a volume's data. */
export const releaseFlags = (command: Command): Command =>
  command
    .option('--keep-data', "start a project's services on the data as it is, even if it lacks one of their jobs")
    .option('--run-jobs', "run the project's jobs that the data lacks, before its services start")
    .option('--with-release', 'roll the project back to the revision that belongs to the data')

/** Returns the query parameters for the flags. @throws Exit if they contradict each other */
export function releaseQuery({ withRelease, runJobs, keepData }: ReleaseFlags): ReleaseQuery {
  try {
    requireOneChoice({ withRelease, runJobs, keepData })
  } catch (error) {
    throw new Exit(1, (error as Error).message)
  }
  return { withRelease, runJobs, keepData, ...((withRelease || runJobs) && { deployment: randomUUID() }) }
}

/** Waits for the deployment that runs the jobs or rolls back after a restore. @throws Exit if it fails */
export async function followRestoreDeployment(cli: Cli, stack: string, id: string): Promise<void> {
  const poller = pollerFor(await cli.api(), cli)
  const endMs = poller.clock.monotonic() + BEGIN_TIMEOUT_MS
  const read = (): Promise<DeploymentJson | null> =>
    poller
      .get<DeploymentJson>(`/shoal/stacks/${encodeURIComponent(stack)}/deployments/${id}`)
      .catch((error: unknown) => {
        if (error instanceof ApiError && error.status === 404) return null
        throw error
      })
  const statusOf = (deployment: DeploymentJson | null, nowMs: number): OperationStatus => {
    if (deployment?.State === 'succeeded')
      return { state: 'completed', message: `The services and the data of ${stack} are of one release.` }
    if (deployment ? deployment.State === 'running' : nowMs < endMs)
      return { state: 'running', message: `Waiting for the deployment of ${stack}` }
    const cause = deployment ? `has failed: ${printable(deployment.Error)}` : 'has not begun'
    return failed(`the data is restored, but the deployment of ${stack} ${cause}. See \`shoal stack status ${stack}\``)
  }
  await followOperation(poller, { read, statusOf }, (line) => cli.out(`${line}\n`))
}
