import { statSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'

/** The working directory as docker compose takes it: $PWD, with its symbolic links, unless that is another directory. */
export function workingDirectory(): string {
  const real = process.cwd()
  const { PWD = '' } = process.env
  if (!isAbsolute(PWD) || PWD === real) return real
  try {
    const [logical, physical] = [statSync(resolve(PWD), { bigint: true }), statSync(real, { bigint: true })]
    return logical.dev === physical.dev && logical.ino === physical.ino ? resolve(PWD) : real
  } catch {
    // The variable is outdated.
    return real
  }
}
