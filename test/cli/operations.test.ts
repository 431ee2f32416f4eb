import test from 'ava'
import { waitUntilEnded } from '../../src/cli/operation-wait.js'
import { Poller } from '../../src/cli/polling.js'
import { FakeClock } from '../manager/support/fake-clock.js'

async function printed(...states: string[]): Promise<string> {
  const clock = new FakeClock()
  const api = { get: async <T>() => ({ Kind: 'move', State: states.shift(), Message: '' }) as T }
  const lines: string[] = []
  const cli = { out: (line: string) => void lines.push(line) }
  await Promise.all([waitUntilEnded(new Poller(api, cli.out, clock), cli, 'm'), clock.advance(5000)])
  return lines.join('')
}

test('waiting for an operation prints each change, and succeeds only if it completes', async (t) => {
  t.is(await printed('running', 'running', 'completed'), 'move running\nmove completed\n')
  for (const state of ['paused', 'failed', 'cancelled'])
    await t.throwsAsync(printed('running', state), { message: `move ${state}` })
})
