import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Log } from './log.js'

/** An alert in a webhook's JSON. */
export interface WebhookAlert {
  readonly id: string
  readonly kind: string
  readonly status: 'firing' | 'resolved'
  readonly severity: string
  readonly since: string
}

export interface AlertReceiver {
  readonly url: string
  /** The critical alerts that have fired, each once, in the order of their arrival. */
  readonly critical: readonly WebhookAlert[]
}

/** Starts a webhook for the cluster's alerts, which also answers /heartbeat. It runs until the process ends. */
export async function startAlertReceiver(address: string, log: Log): Promise<AlertReceiver> {
  const critical: WebhookAlert[] = []
  const receive = ({ text, alerts = [] }: { text: string; alerts?: WebhookAlert[] }): void => {
    log.write(`${log.step}: ${text}`, 'alerts')
    for (const alert of alerts)
      if (alert.status === 'firing' && alert.severity === 'critical' && !critical.some(({ id }) => id === alert.id))
        critical.push(alert)
  }
  const server = createServer((request, response) => {
    if (request.url === '/heartbeat') return void response.end()
    json(request)
      .then((message) => receive(message as Parameters<typeof receive>[0]))
      // The leader has lost power in the middle of a message, and the next one sends it again.
      .catch((error: Error) => log.write(`${log.step}: unreadable message: ${error.message}`, 'alerts'))
      .finally(() => response.end())
  })
  await once(server.listen(0, address), 'listening')
  return { url: `http://${address}:${(server.address() as AddressInfo).port}/`, critical }
}
