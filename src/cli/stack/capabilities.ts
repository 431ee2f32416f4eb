// Whether the leader runs a deploy, or the command has to (fallback/).
import {
  type CapabilitiesJson,
  checkStackSize,
  type DeploymentJson,
  type DeploymentSize,
  exceededStackLimit,
  LIMITS_OF_0_3_0,
} from '../../common/api/deployment.js'
import { isUnknownRoute } from '../../common/api/engine-client.js'
import { stringifyJson } from '../../common/exact-json.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { compareVersions } from '../../compose/index.js'
import { type Api, ApiError } from '../api.js'
import { stackPath } from './history.js'
import { checkPermissions } from './permissions.js'

/** The two refusals of `requireManagers`. An error of the API has only a status and a message. */
const OLDER_MANAGERS = /on all managers: upgrade or demote|would prevent a rollback of the upgrade/

type Reader = Pick<Api, 'get'>

/** The parts of a deployment's request that have limits. */
export type DeploymentBody = { readonly Services: readonly object[] } & Readonly<
  Partial<Record<'Networks' | 'Secrets' | 'Configs', readonly object[]>> &
    Partial<Record<'Manifest' | 'Checkout' | 'Copy', object | undefined>>
>

/** The stack's deployments. Null if the leader cannot run one: with dockerd, an older manager, or an upgrade that is not finalized. */
export async function listDeployments(api: Reader, stack: string): Promise<DeploymentJson[] | null> {
  try {
    return await api.get<DeploymentJson[]>(`${stackPath(stack)}/deployments`)
  } catch (e) {
    if (e instanceof ApiError && e.status === 409 && OLDER_MANAGERS.test(e.message)) return null
    if (await lacksRoute(api, e, '0.3.0')) return null
    throw e
  }
}

/** Whether this command can hand a deploy to the leader. A proxy may pass only the routes that the command needs to run it itself. */
export async function canSubmitDeployment(api: Api, stack: string, warn: (text: string) => void): Promise<boolean> {
  try {
    return (await listDeployments(api, stack)) !== null
  } catch (e) {
    if (!isRefusal(e)) throw e
    // If the user lacks a role or the stack, this says which.
    await checkPermissions(api, stack, { Services: [] })
    warn(
      `${stackPath(stack)}/deployments is refused (${e.message}), so the deploy runs in this command and ends with it. To let the leader run it, allow that path in your proxy or authorization plugin`,
    )
    return false
  }
}

const isRefusal = (e: unknown): e is ApiError => e instanceof ApiError && (e.status === 403 || e.status === 404)

export async function capabilitiesOf(api: Reader, stack: string): Promise<CapabilitiesJson> {
  try {
    return await api.get<CapabilitiesJson>(`${stackPath(stack)}/capabilities`)
  } catch (e) {
    if (isRefusal(e)) return { LargeDeployments: false, CancelByID: false }
    throw e
  }
}

/** A proxy or an authorization plugin may answer for an unknown route, so the daemon's version decides then. */
async function lacksRoute(api: Reader, e: unknown, since: string): Promise<boolean> {
  if (!isRefusal(e)) return false
  if (isUnknownRoute(e)) return true
  const { Components } = await api.get<{ Components?: { Name: string; Version: string }[] }>('/version').catch(() => {
    throw e
  })
  return compareVersions(Components?.find(({ Name }) => Name === 'shoald')?.Version ?? '', since) < 0
}

export const sizeOf = (body: DeploymentBody): DeploymentSize => ({
  services: body.Services.length,
  resources: [body.Networks ?? [], body.Secrets ?? [], body.Configs ?? []].flat().length,
  // Item by item, since all of a request that is past the limit may not fit into a string.
  bytes: Object.values(body)
    .flat()
    .reduce((sum: number, item) => sum + Buffer.byteLength(stringifyJson(item ?? '')), 0),
})

/** "" unless the managers are too old for a deployment of this size. @throws invalid if it is too large for any */
export async function sizeWarning(api: Reader, stack: string, body: DeploymentBody): Promise<string> {
  const size = sizeOf(body)
  const exceeded = exceededStackLimit(stack, size, LIMITS_OF_0_3_0)
  if (!exceeded) return ''
  if (!(await capabilitiesOf(api, stack)).LargeDeployments)
    return `${exceeded}, so the deploy runs in this command and ends with it. To let the leader run it, upgrade all managers to ${versionNeededFor('large-stacks')}, and finalize the upgrade`
  checkStackSize(stack, size)
  return ''
}
