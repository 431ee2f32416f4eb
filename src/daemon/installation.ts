import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { invalid, type ShoalError } from '../common/index.js'
import { native } from '../runtime/index.js'

const REMEDY = 'reinstall Shoal (in a source tree: npm run setup)'

/** The error of an installation whose parts do not fit together, after an interrupted upgrade or an incomplete copy. */
export const incomplete = (why: string, cause?: unknown): ShoalError =>
  invalid(
    'incompleteInstallation',
    `the installation is incomplete or mixes versions: ${why.split('\n')[0]}; ${REMEDY}`,
    {},
    { cause },
  )

/** Checks that the parts that are built separately have the same version. @throws the error of `incomplete` */
export function checkInstallation(top: string): void {
  // The addon has the version of the sources, without the suffix of a development build.
  const versionIn = (path: string): string => {
    const file = JSON.parse(readFileSync(join(top, path), 'utf8')) as { version: string; sourceVersion?: string }
    return file.sourceVersion ?? file.version
  }
  const compiled = 'build/src/version.json'
  const parts = {
    'package.json': versionIn('package.json'),
    ...(existsSync(join(top, compiled)) ? { 'build/src': versionIn(compiled) } : {}),
    'build/native/shoal.node': addonVersion(),
  }
  if (new Set(Object.values(parts)).size > 1)
    throw incomplete(
      Object.entries(parts)
        .map(([part, version]) => `${part} is version ${version}`)
        .join(', '),
    )
}

function addonVersion(): string {
  try {
    return native().version ?? 'unknown (older)'
  } catch (e) {
    throw isIncomplete(e) ? incomplete((e as Error).message, e) : e
  }
}

/** Whether Node.js failed to load one of the program's own files. */
export function isIncomplete(e: unknown): boolean {
  const { code = '', name, message = '' } = e as NodeJS.ErrnoException
  return (
    ['ERR_MODULE_NOT_FOUND', 'MODULE_NOT_FOUND', 'ERR_DLOPEN_FAILED', 'ERR_PACKAGE_PATH_NOT_EXPORTED'].includes(code) ||
    (name === 'SyntaxError' && message.includes('does not provide an export'))
  )
}
