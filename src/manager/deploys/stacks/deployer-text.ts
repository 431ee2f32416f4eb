// Names a deployment and its user in messages. Pure.
import type { AuditClient, Deployment } from '#proto'
import { hostnameOf, isScheduledUpdate } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'

/** Returns the user's name. A request without a user is an admin's, and is named by its address or its host. "" if neither is known. */
export function deployerText(view: ReadView, user: string, client: AuditClient | null): string {
  if (user || !client) return user
  if (client.address) return `an admin at ${client.address}`
  const node = view.get('node', client.nodeId)
  return node ? `an admin on ${hostnameOf(node)}` : ''
}

/** Returns "a deploy by ann", "a rollback by an admin on m1" or "a scheduled update". */
export function deploymentText(view: ReadView, deployment: Deployment): string {
  const { author, client, options, dataRestore } = deployment
  if (isScheduledUpdate(view, deployment)) return 'a scheduled update'
  const kind = dataRestore?.id === '' ? 'a restore' : options?.rollbackTo ? 'a rollback' : 'a deploy'
  const user = deployerText(view, author, client)
  return user ? `${kind} by ${user}` : kind
}
