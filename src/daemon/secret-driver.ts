import { internal } from '../common/index.js'
import type { SecretDriver } from '../manager/index.js'
import type { Plugins } from '../runtime/index.js'

/** How long a plugin may take, in ms. It may have to log in at a store of secrets first. */
const PLUGIN_TIMEOUT_MS = 25_000

/** Asks docker's plugins for secrets. `SecretProvider.GetSecret` answers with the data in base64. */
export const secretDriver =
  (plugins: Pick<Plugins, 'get'>): SecretDriver =>
  async (name, query) => {
    const { client } = await plugins.get(name, 'secretprovider')
    const { Value } = await client.call('SecretProvider.GetSecret', query, {
      timeoutMs: PLUGIN_TIMEOUT_MS,
      retry: true,
    })
    if (typeof Value !== 'string' || Value === '')
      throw internal('pluginBroken', `plugin "${name}" has no data for the secret ${query.SecretName}`, {
        plugin: name,
      })
    return Buffer.from(Value, 'base64')
  }
