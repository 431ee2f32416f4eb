import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { type ShoalError, unavailable } from '../../common/index.js'
import { RESTIC, tooOldMessage, versionIn } from '../../common/rules/host-programs.js'

const VERSION_TIMEOUT_MS = 10_000

/**
 * Replaces a failure without a known cause by `resticTooOld` if that applies. An old restic itself only reports an
 * unknown flag or repository version. `path`: the search path for programs.
 */
export async function explainByVersion(error: ShoalError, path: string | undefined): Promise<ShoalError> {
  if (error.code !== 'resticFailed') return error
  const options = { env: { PATH: path }, timeout: VERSION_TIMEOUT_MS }
  // Without a version, the original error is the best that is known.
  const { stdout } = await promisify(execFile)('restic', ['version'], options).catch(() => ({ stdout: '' }))
  const version = versionIn(stdout)
  const tooOld = version && tooOldMessage(RESTIC, version)
  return tooOld ? unavailable('resticTooOld', tooOld) : error
}
