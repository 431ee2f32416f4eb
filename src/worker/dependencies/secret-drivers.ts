import { ProvideSecretRequest, type Secret, Secrets, type Task } from '#proto'
import { callUnary } from '../../common/grpc/index.js'
import { unavailable } from '../../common/index.js'
import type { Dependencies } from '../contract.js'
import { callManagers, type SwarmContext } from '../images/manager-client.js'

/** How long to wait for a plugin, which may have to ask another service. */
const PROVIDE_TIMEOUT_MS = 30_000

/** Gets a secret's data for a task from a manager that has the secret's driver. */
export type FetchSecret = (secretId: string, taskId: string) => Promise<Uint8Array>

/** Asks the managers of this node's cluster, one after another. */
export const managerSecretFetcher =
  (getSwarm: () => SwarmContext | null): FetchSecret =>
  async (id, taskId) => {
    const at = getSwarm()
    if (!at) throw unavailable('notInSwarm', 'failed to fetch secret: this node is not part of a swarm')
    const request = ProvideSecretRequest.create({ id, taskId })
    return (
      await callManagers(at, (client) =>
        callUnary(client, Secrets.Provide, request, { deadlineMs: PROVIDE_TIMEOUT_MS }),
      )
    ).data
  }

/** Adds the data of secrets that have a driver. They are requested for each task, and not stored. */
export async function withDriverSecrets(
  task: Task,
  given: Dependencies,
  fetchSecret: FetchSecret,
): Promise<Dependencies> {
  const driven = new Map<string, Secret>()
  await Promise.all(
    (task.spec?.container?.secrets ?? []).map(async ({ secretId }) => {
      const secret = given.secret(secretId)
      if (!secret?.spec?.driver) return
      driven.set(secretId, { ...secret, spec: { ...secret.spec, data: await fetchSecret(secretId, task.id) } })
    }),
  )
  return driven.size === 0
    ? given
    : { secret: (id) => driven.get(id) ?? given.secret(id), config: (id) => given.config(id) }
}
