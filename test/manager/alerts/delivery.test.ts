import test from 'ava'
import { Alert, AlertFormat, AlertReceiver } from '#proto'
import { unavailable } from '../../../src/common/index.js'
import { Delivery } from '../../../src/manager/alerts/delivery.js'
import { type Notification, type WebhookRequest, webhookRequest } from '../../../src/manager/alerts/message.js'

type Events = Notification['events']
const CAUSE = '0 of 1 tasks run: no suitable node (scheduling constraints not satisfied on 2 nodes; '.repeat(3)
const eventsOf = (count: number, cause = CAUSE): Events =>
  Array.from({ length: count }, (_, i) => ({
    alert: Alert.create({ subjectType: 'service', subjectName: `s${i}`, cause, remedy: 'see shoal service explain' }),
    resolvedAt: null,
  }))
const notification = (events: Events): Notification => ({ clusterId: 'c', manager: 'm1', events, dropped: 0 })
const receiverOf = (format: AlertFormat): AlertReceiver =>
  AlertReceiver.create({ id: 'r', format, webhookUrl: 'https://chat.test/api/webhooks/1/token?thread_id=7' })

/** Delivers the events as the notifier does, and returns the accepted bodies and the number of failed attempts. */
async function deliver(format: AlertFormat, all: Events, statusFor: (body: string) => number) {
  const accepted: string[] = []
  const send = async ({ body }: WebhookRequest): Promise<void> => {
    const status = statusFor(body!)
    if (status >= 300) throw unavailable('webhookFailed', `HTTP status ${status}`, { status })
    accepted.push(body!)
  }
  const delivery = new Delivery({ send })
  let failures = 0
  let events = all
  while (events.length > 0 && failures < 100) {
    const count = await delivery.send(receiverOf(format), notification(events)).catch(() => 0)
    if (count === 0) failures++
    events = events.slice(count)
  }
  const names = accepted.flatMap((body) => body.match(/(?<=service )s\d+(?=:)/g) ?? [])
  return { accepted, names, failures, pending: events.length }
}
const namesOf = (events: Events): string[] => events.map((e) => e.alert!.subjectName)

test("many events are split into messages within Discord's limit, each event once and in order", async (t) => {
  for (const cause of [CAUSE, '&'.repeat(360), '`'.repeat(360), '\u{1f600}'.repeat(360)])
    for (const format of [AlertFormat.ALERT_DISCORD, AlertFormat.ALERT_SLACK]) {
      const events = eventsOf(40, cause)
      const { names } = await deliver(format, events, (body) => {
        const { content, text } = JSON.parse(body)
        t.true((content ?? text).length <= 2000)
        return 204
      })
      t.deepEqual(names, namesOf(events))
    }
})

test('a receiver with a lower limit gets smaller messages, whichever status it refuses with', async (t) => {
  for (const status of [400, 403, 413, 422, 500]) {
    const events = eventsOf(30)
    const { names } = await deliver(AlertFormat.ALERT_NTFY, events, (body) => (body.length > 700 ? status : 200))
    t.deepEqual(names, namesOf(events), String(status))
  }
})

test('a single event that is too long is shortened', async (t) => {
  const { accepted, failures } = await deliver(AlertFormat.ALERT_NTFY, eventsOf(2), (b) => (b.length > 160 ? 413 : 200))
  t.is(failures, 0)
  t.regex(accepted[1]!, /^service s1: 0 of 1 tasks run: .*…\n {2}see shoal status$/)
})

test('an event that is refused in any form is reported as dropped, and blocks no later one', async (t) => {
  for (const status of [400, 403, 406, 451, 500, 502]) {
    const result = await deliver(AlertFormat.ALERT_SLACK, eventsOf(4), (body) =>
      /service s[12]:/.test(body) ? status : 200,
    )
    t.deepEqual(result.names, ['s0', 's3'])
    t.is(result.accepted.filter((body) => body.includes('[DROPPED:1]')).length, 2)
  }
})

test('a refused event blocks no later one if the receiver also refuses a message without alerts', async (t) => {
  const { names } = await deliver(AlertFormat.ALERT_JSON, eventsOf(3), (body) =>
    /service s0:|"alerts":\[\]/.test(body) ? 422 : 200,
  )
  t.deepEqual(names, ['s1', 's2'])
})

test('a receiver that recovers from status 500 loses no event, whichever request is the first to succeed', async (t) => {
  for (let failing = 1; failing < 20; failing++) {
    let requests = 0
    const { names } = await deliver(AlertFormat.ALERT_SLACK, eventsOf(3), () => (requests++ < failing ? 500 : 200))
    t.deepEqual(names, ['s0', 's1', 's2'], String(failing))
  }
})

test('a receiver that refuses every message loses no event', async (t) => {
  for (const status of [400, 403, 404, 429, 500])
    t.like(await deliver(AlertFormat.ALERT_JSON, eventsOf(5), () => status), { failures: 100, pending: 5 })
})

test('a message for Discord mentions nobody, has its text in one code block, and asks for a confirmation', (t) => {
  const events = eventsOf(1, '``` @everyone [x](http://a.test)')
  const { url, body } = webhookRequest(receiverOf(AlertFormat.ALERT_DISCORD), notification(events))
  t.is(url, 'https://chat.test/api/webhooks/1/token?thread_id=7&wait=true')
  t.deepEqual(JSON.parse(body!), {
    content:
      '[FIRING:1] Shoal cluster c\n```\nservice s0: \\x60\\x60\\x60 @everyone [x](http://a.test)\n  see shoal service explain\n```',
    allowed_mentions: { parse: [] },
    flags: 4,
  })
})

test('a command that a message quotes stays readable in Discord', (t) => {
  const events = eventsOf(1, 'restore a backup with `shoal volume restore db`, or ```shoal x```')
  const { content } = JSON.parse(webhookRequest(receiverOf(AlertFormat.ALERT_DISCORD), notification(events)).body!)
  t.true(content.includes("restore a backup with 'shoal volume restore db', or"))
  t.is(content.match(/`/g).length, 6, 'only those of the code block')
})

test('text that Mattermost would render is sent in a code block', (t) => {
  const linesOf = (cause: string): string[] =>
    JSON.parse(webhookRequest(receiverOf(AlertFormat.ALERT_SLACK), notification(eventsOf(1, cause))).body!).text.split(
      '\n',
    )
  for (const cause of ['@channel', '[pay](a.test)', 'http://a.test', '**a**', '_a_', '``` `shoal @all`', ':smile:']) {
    const lines = linesOf(cause)
    t.deepEqual(
      lines.flatMap((line, i) => (line.startsWith('```') ? i : [])),
      [1, lines.length - 1],
      cause,
    )
  }
  t.false(linesOf('shop_db at 03:10:00: run `shoal status`').includes('```'))
})
