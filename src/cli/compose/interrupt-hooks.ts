import { cancelPreStart } from '../../compose/executor/pre-start.js'
import type { Run } from '../../compose/executor/run-plan.js'
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'

/**
 * Runs work that may start `pre_start` hooks, through the function that it gets. Ctrl-C ends them, since nobody would
 * start their services.
 *
 * @throws Exit 130 after Ctrl-C
 */
export async function withInterruptibleHooks<T>(
  api: Api,
  project: Project | null,
  work: (aroundStart: NonNullable<Run['aroundStart']>) => Promise<T>,
): Promise<T> {
  if (!project || !Object.values(project.services).some((s) => s.pre_start?.length)) return work((send) => send())
  const starts: Promise<unknown>[] = []
  let isInterrupted = false
  let interrupt = (): void => {}
  const interrupted = new Promise<never>((_, reject) => {
    interrupt = () => {
      isInterrupted = true
      reject(new Exit(130))
    }
  })
  const aroundStart: Run['aroundStart'] = (send) => {
    if (isInterrupted) return interrupted
    starts.push(send())
    return starts.at(-1)!
  }
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt)
  try {
    return await Promise.race([work(aroundStart), interrupted])
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
    if (isInterrupted) await Promise.allSettled(starts).then(() => cancelPreStart(api, project))
  }
}
