import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** What `restic version` prints; null if restic is not installed. */
export const readRestic = (reader: HostReader): Promise<string | null> => reader.run('restic', 'version')

/** Only backups need restic, so a host without it is in order. */
export function checkRestic(output: string | null): Finding[] {
  const { ok, warning } = findings('restic')
  if (output === null) return [ok('restic is not installed; backups of volumes need it: apt install restic')]
  const [version = '', major = '', minor = ''] = /(\d+)\.(\d+)\.\d+/.exec(output) ?? []
  if (version !== '' && Number(major) === 0 && Number(minor) < 14)
    return [warning(`restic ${version} is too old for backups of volumes; install 0.14 or later`)]
  return [ok(`restic ${version || 'of an unknown version'} is installed`)]
}
