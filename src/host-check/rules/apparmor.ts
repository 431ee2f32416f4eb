import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface AppArmorFacts {
  readonly isEnabled: boolean
  readonly hasParser: boolean
}

export const readAppArmor = async (reader: HostReader): Promise<AppArmorFacts> => ({
  isEnabled: reader.text('/sys/module/apparmor/parameters/enabled')?.trim() === 'Y',
  hasParser: (await reader.run('apparmor_parser', '--version')) !== null,
})

export function checkAppArmor({ isEnabled, hasParser }: AppArmorFacts): Finding[] {
  const { ok, warning } = findings('apparmor')
  if (!isEnabled) return [ok('not enabled on this host')]
  return hasParser
    ? [ok('containers run under the profile shoal-default')]
    : [
        warning(
          'AppArmor is enabled, but apparmor_parser was not found: containers run without a profile; install the package apparmor',
        ),
      ]
}
