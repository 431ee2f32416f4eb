import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { AlertFormat, AlertReceiver } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { Sender } from '../../../src/manager/alerts/index.js'
import { webhookRequest } from '../../../src/manager/alerts/message.js'
import { alertOf } from '../../../src/manager/alerts/state.js'
import { freePort } from '../../support/free-port.js'
import { until } from '../../support/until.js'
import { codeOf, ManagerLab } from '../lab.js'
import { FakeClock } from '../support/fake-clock.js'

interface Received {
  readonly line: string
  readonly headers: IncomingHttpHeaders
  readonly body: string
}

/** A server that responds with the status in the path, and to /hang not at all. */
async function startWebhook(t: ExecutionContext): Promise<{ host: string; received: Received[] }> {
  const received: Received[] = []
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      received.push({ line: `${request.method} ${request.url}`, headers: request.headers, body })
      if (request.url === '/hang') return
      response.writeHead(Number(/^\/(\d{3})/.exec(request.url!)?.[1] ?? 200), { location: '/moved' }).end(request.url)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close().closeAllConnections())
  return { host: `127.0.0.1:${(server.address() as AddressInfo).port}`, received }
}

const HOSTILE = '<!channel> <b>&\x1b[2J\r\nTitle: x\u202e\u200f'
const ESCAPED = '<!channel> <b>&\\x1b[2J\\x0d\\nTitle: x\\u202e\\u200f'
const messageOf = (format: AlertFormat, count = 1, remedy = 'r') => {
  const subject = { type: 'node', name: HOSTILE } as const
  const alert = alertOf({
    key: 'k',
    kind: 'node_down',
    subject,
    cause: HOSTILE,
    remedy,
    sinceMs: 0,
    observedMs: 0,
    severity: 'warning',
    incidentKey: '',
  })
  const events = Array.from({ length: count }, () => ({ alert, resolvedAt: null }))
  return webhookRequest(AlertReceiver.create({ format }), { clusterId: 'c', manager: HOSTILE, events, dropped: 0 })
}

test('markup, escapes and direction marks stay text in every format', (t) => {
  const json = messageOf(AlertFormat.ALERT_JSON).body!
  t.regex(json, /^[ -%'-;=?-~]*$/)
  t.like(JSON.parse(json), { manager: ESCAPED, alerts: [{ subject: { name: ESCAPED }, cause: ESCAPED }] })
  const slack = JSON.parse(messageOf(AlertFormat.ALERT_SLACK).body!)
  t.like(slack, { mrkdwn: false })
  t.true(slack.text.startsWith('[FIRING:1] Shoal cluster c\nnode &lt;!channel&gt; &lt;b&gt;&amp;\\x1b[2J'), slack.text)
  t.like(messageOf(AlertFormat.ALERT_NTFY), {
    headers: { title: '[FIRING:1] Shoal cluster c', priority: 'high' },
    body: `node ${ESCAPED}: ${ESCAPED}\n  r`,
  })
})

test('a remedy is sent whole up to 800 bytes, and is cut off between characters beyond that', (t) => {
  const sent = (remedy: string) => JSON.parse(messageOf(AlertFormat.ALERT_JSON, 1, remedy).body!).alerts[0].remedy
  for (const remedy of ['a'.repeat(800), '🐟'.repeat(200)]) t.is(sent(remedy), remedy)
  t.is(sent('a'.repeat(801)), `${'a'.repeat(797)}…`)
  t.is(sent('🐟'.repeat(201)), `${'🐟'.repeat(199)}…`)
})

test('a message with many alerts is short enough for ntfy', (t) => {
  const { body } = messageOf(AlertFormat.ALERT_NTFY, 200)
  t.true(Buffer.byteLength(body!) < 4096)
  t.regex(body!, /\nand \d+ more: see shoal status$/)
})

test('errors name the cause but not the URL, redirects are not followed, and a silent server times out', async (t) => {
  const { host, received } = await startWebhook(t)
  const clock = new FakeClock()
  const sender = new Sender({ clock, logger: nullLogger })
  const send = (url: string): Promise<void> => sender.send({ url, body: 'x' })
  await send(`http://me:p%40ss@${host}/token?a=b`)
  t.like(received[0], { line: 'POST /token?a=b', headers: { authorization: `Basic ${btoa('me:p@ss')}` } })
  await t.throwsAsync(send(`http://${host}/500/token`), { message: 'HTTP status 500' })
  await t.throwsAsync(send(`http://${host}/302`), { message: /^HTTP status 302: redirects are not followed/ })
  await t.throwsAsync(send(`http://127.0.0.1:${await freePort()}/token`), { message: /connection refused$/ })
  const hanging = t.throwsAsync(send(`http://${host}/hang`), { message: 'no response within 10 s' })
  await until('the request arrives', async () => received.length === 4)
  await clock.advance(10_000)
  await hanging
})

test('receivers are managed through a follower, and their URLs are never returned', async (t) => {
  t.timeout(120_000)
  const { host, received } = await startWebhook(t)
  const lab = await ManagerLab.create(2)
  t.teardown(() => lab.close())
  const { manager } = lab.followers()[0]!
  const { alerts } = manager.monitoring
  const add = (name: string, more: Partial<AlertReceiver>) => alerts.add(AlertReceiver.create({ name, ...more }))
  await add('ops', { webhookUrl: `http://${host}/token`, heartbeatUrl: `http://${host}/ping-token` })
  await add('broken', { webhookUrl: `http://${host}/404/token` })
  await alerts.test('ops')
  t.like(JSON.parse(received.find((r) => r.line === 'POST /token')!.body), { status: 'test', receiver: 'ops' })
  t.true(received.some((r) => r.line === 'GET /ping-token'))
  await t.throwsAsync(alerts.test('broken'), { message: /the webhook at [\d.:]+ failed: HTTP status 404$/ })
  t.like(await alerts.list(), [
    { name: 'ops', webhookHost: host, heartbeatHost: host, error: '' },
    { name: 'broken', error: 'webhook: HTTP status 404' },
  ])
  t.notRegex(JSON.stringify(await alerts.list()), /token/)

  t.is(await codeOf(add('ops', { webhookUrl: `http://${host}/` })), 'nameInUse')
  t.is(await codeOf(add('a b', { webhookUrl: `http://${host}/` })), 'badName')
  t.is(await codeOf(add('none', {})), 'noUrl')
  for (const webhookUrl of [
    'ftp://x/token',
    'x/token',
    'http://x:y/token',
    'http://x/token\r',
    `http://x/${'token'.repeat(500)}`,
  ])
    t.notRegex((await t.throwsAsync(add('bad', { webhookUrl }), { code: 'badUrl' }))!.message, /token/)
  await alerts.remove('broken')
  t.is(await codeOf(alerts.remove('broken')), 'noReceiver')
})
