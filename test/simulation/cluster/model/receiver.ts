import { unavailable } from '../../../../src/common/index.js'
import type { WebhookRequest } from '../../../../src/manager/alerts/message.js'
import type { Problem } from '../../../../src/manager/problems/contract.js'
import type { Notification } from '../../../integration/operations/observations.js'
import type { Daemon } from './daemon.js'

export const WEBHOOK_URL = 'https://receiver.test/webhook'
export const HEARTBEAT_URL = 'https://receiver.test/heartbeat'

/** The server that gets alerts and heartbeats. Times are true times. */
export class Receiver {
  /** To any URL. */
  readonly requests: (WebhookRequest & { readonly atMs: number })[] = []
  /** The alerts in the requests to WEBHOOK_URL, each with the Raft id of its sender. */
  readonly notifications: (Notification & Pick<Problem, 'kind' | 'subject' | 'cause'> & { readonly raftId: number })[] =
    []
  readonly heartbeatsMs: number[] = []
  /** Messages to the URL that contain the text get that status. */
  readonly refusals: { readonly url: string; readonly text: string; readonly status: number }[] = []

  async receive({ host, process }: Daemon, request: WebhookRequest, signal: AbortSignal): Promise<void> {
    const { sim } = host
    await process.sleep(50, signal)
    if (!sim.reaches(host, 'receiver')) throw unavailable('webhookFailed', 'connection refused')
    const { status } = this.refusals.find(({ url, text }) => url === request.url && request.body?.includes(text)) ?? {}
    if (status) throw unavailable('webhookFailed', `HTTP status ${status}`, { status })
    const atMs = sim.clock.now()
    this.requests.push({ ...request, atMs })
    if (request.url === HEARTBEAT_URL) this.heartbeatsMs.push(atMs)
    if (request.url === WEBHOOK_URL)
      for (const alert of JSON.parse(request.body!).alerts) {
        this.notifications.push({ ...alert, atMs, raftId: host.raftId })
        sim.log(`alert from ${host.name}: ${alert.status} ${alert.id}: ${alert.cause}`)
      }
    await process.sleep(50, signal)
  }
}
