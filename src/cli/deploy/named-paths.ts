import { resolve } from 'node:path'
import type { Context } from '../compose/context.js'

/** Whether a value of a flag names this absolute path, relative to the working directory or to the project. */
export const namesPath = (context: Context, values: readonly string[] | undefined, path: string): boolean =>
  (values ?? []).some((given) =>
    [resolve(context.workingDirectory, given), resolve(context.projectFiles().directory, given)].includes(path),
  )
