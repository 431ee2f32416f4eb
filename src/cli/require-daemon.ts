import { SHOAL_0_2_0 } from '../common/rules/features.js'
import type { Api } from './api.js'
import { Exit } from './command.js'

/**
 * Checks that the daemon honours a flag that Shoal's daemons with an API before 1.52 accept and ignore. The command itself
 * speaks 1.50, which they all serve.
 *
 * @throws Exit
 */
export async function requireNewerDaemon(api: Pick<Api, 'get'>, flag: string): Promise<void> {
  const { ApiVersion, Components } = await api.get<{ ApiVersion: string; Components?: { Name: string }[] }>('/version')
  if (Components?.some((c) => c.Name === 'shoald') && Number(ApiVersion.split('.')[1]) < 52)
    throw new Exit(
      1,
      `${flag} needs a daemon with API 1.52, but this one has ${ApiVersion}: upgrade shoald to ${SHOAL_0_2_0}`,
    )
}
