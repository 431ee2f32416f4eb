import { incrementUint64 } from '../../../common/int64.js'
import { deployedSpec, type Service, type ServiceSpec, specChanges } from '../../../compose/stack/index.js'
import type { Api } from '../../api.js'

const ATTEMPTS = 5

/** An update of a service that was planned some time ago. */
export interface PlannedUpdate {
  /** The service as it was read for the plan. */
  readonly old: Service
  readonly spec: ServiceSpec
  readonly headers?: Record<string, string>
}

/**
 * Updates a service, also if its version has changed since the plan: by the end of an earlier update, the run of a job,
 * scaling or a restart. Resolves with the daemon's warnings.
 *
 * @throws if its definition has changed meanwhile. That may be a newer deploy, which this one must not undo.
 */
export async function updateService(
  api: Pick<Api, 'get' | 'post'>,
  { old, spec, headers = {} }: PlannedUpdate,
): Promise<readonly string[]> {
  let current = old
  for (let attempt = 1; ; attempt++) {
    // An older counter would restart the tasks once more.
    const ForceUpdate = incrementUint64(forceUpdateOf(current.Spec), forceUpdateOf(spec) - forceUpdateOf(old.Spec))
    try {
      const response = await api.post<{ Warnings?: string[] | null } | undefined>(`/services/${old.ID}/update`, {
        query: { version: current.Version.Index, registryAuthFrom: 'spec' },
        body: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate } },
        headers,
      })
      return response?.Warnings ?? []
    } catch (e) {
      if (attempt === ATTEMPTS || !(e as Error).message.includes('out of sequence')) throw e
    }
    current = await api.get<Service>(`/services/${old.ID}`)
    const changes = specChanges(deployedSpec(old), { ...deployedSpec(current), Mode: deployedSpec(old).Mode })
    if (changes.length > 0)
      throw new Error(
        `another command has changed it meanwhile (${changes.join(', ')}): repeat this one to override that`,
      )
  }
}

const forceUpdateOf = (spec: ServiceSpec): bigint => BigInt(spec.TaskTemplate.ForceUpdate ?? 0)
