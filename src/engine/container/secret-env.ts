import { readFile } from 'node:fs/promises'
import { conflict } from '../../common/index.js'
import type { NamedValue } from '../../common/redact-output.js'
import { secretEnvironment } from '../../common/rules/secret-env.js'
import type { ContainerRecord } from './record.js'

/**
 * The entries `NAME=VALUE` that a task's processes get from secrets. They are read for each process from the task's tmpfs,
 * which outlives the daemon. Callers must not store or log them.
 */
export async function readSecretEnv({ secretEnv = [] }: ContainerRecord): Promise<string[]> {
  const variables = []
  for (const variable of secretEnv) {
    const data = await readFile(variable.path).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'ENOENT') throw caught
      throw conflict('secretGone', `secret ${variable.secretName} is not available: the container's task has ended`)
    })
    variables.push({ ...variable, data })
  }
  return secretEnvironment(variables)
}

/** Implements `ContainerService.secretValues`. Once the task has ended, its files are gone and there are none. */
export async function readSecretValues({ secretFiles = [] }: ContainerRecord): Promise<NamedValue[]> {
  const read = ({ name, path }: (typeof secretFiles)[number]): Promise<NamedValue[]> =>
    readFile(path, 'utf8').then(
      (value) => [{ name, value }],
      (caught: NodeJS.ErrnoException) => (caught.code === 'ENOENT' ? [] : Promise.reject(caught)),
    )
  return (await Promise.all(secretFiles.map(read))).flat()
}
