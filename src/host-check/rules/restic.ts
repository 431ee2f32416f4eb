import { RESTIC, tooOldMessage, versionIn } from '../../common/rules/host-programs.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** What `restic version` prints; null if restic is not installed. */
export const readRestic = (reader: HostReader): Promise<string | null> => reader.run('restic', 'version')

/** Only backups need restic, so a host without it is in order. */
export function checkRestic(output: string | null): Finding[] {
  const { ok, warning } = findings('restic')
  if (output === null) return [ok('restic is not installed; backups of volumes need it: apt install restic')]
  const version = versionIn(output)
  const tooOld = version && tooOldMessage(RESTIC, version)
  if (tooOld) return [warning(`${tooOld}; only backups of volumes need it`)]
  return [ok(`restic ${version ?? 'of an unknown version'} is installed`)]
}
