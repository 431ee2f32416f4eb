import test from 'ava'
import { AlertReceiver } from '#proto'
import { nullLogger } from '../../../src/common/log.js'
import { Sender } from '../../../src/manager/alerts/sender.js'
import { FakeClock } from '../support/fake-clock.js'

test("a failed test is the receiver's error until a test or a delivery succeeds", async (t) => {
  const transport = async ({ url }: { url: string }) => {
    if (url === 'closed') throw new Error('connection refused')
  }
  const sender = new Sender({ clock: new FakeClock(), logger: nullLogger, transport })
  const receiver = AlertReceiver.create({ id: 'r1', name: 'ops' })
  const errorAfterTest = async (url: string) => {
    await sender.test(receiver, 'webhook', { url })
    return sender.error(receiver, 'webhook')
  }
  t.is(await errorAfterTest('closed'), 'connection refused')
  t.is(await errorAfterTest('open'), '')
  t.is(await errorAfterTest('closed'), 'connection refused')
  sender.attempt(receiver, 'webhook', async () => {})
  await sender.stop()
  t.is(sender.error(receiver, 'webhook'), '')
})
