// Keeps `shoal env` from the variables of another project with the same name (docs/reference/project-record.md, "Another project").
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { gitState } from '../deploy/git.js'
import { inspectCheckout, sharesHistory } from '../deploy/local-checkout.js'
import { fetchProjectRecord } from '../deploy/manifest.js'

/** @throws Exit if the stack was deployed from another repository than that of the project's directory */
export async function checkRepository(context: Context, stack: string): Promise<void> {
  const { directory } = context.projectFiles()
  if (!gitState(directory).GitCommit) return
  const record = await fetchProjectRecord(await context.cli.api(), stack)
  if (!record || record.Copy || sharesHistory(inspectCheckout(directory, record), record) !== false) return
  throw new Exit(
    1,
    `stack ${stack} was deployed from another repository, which shares no commit with this one: give this project a name of its own, with "name:" in its Compose file. If you mean the variables of that stack, add -p ${stack}`,
  )
}
