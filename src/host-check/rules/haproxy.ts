import { HAPROXY, tooOldMessage, versionIn } from '../../common/rules/host-programs.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** What `haproxy -v` prints; null if HAProxy is not installed. */
export const readHaproxy = (reader: HostReader): Promise<string | null> => reader.run('haproxy', '-v')

/** Only gateways need HAProxy, so a host without it is in order. */
export function checkHaproxy(output: string | null): Finding[] {
  const { ok, warning } = findings('haproxy')
  if (output === null) return [ok('HAProxy is not installed; the gateway needs it: apt install haproxy')]
  const version = versionIn(output)
  const tooOld = version && tooOldMessage(HAPROXY, version)
  if (tooOld) return [warning(`${tooOld}; only the gateway needs it`)]
  return [ok(`HAProxy ${version ?? 'of an unknown version'} is installed`)]
}
