import test from 'ava'
import { timelineText } from '../../src/cli/system/timeline.js'
import { timelineEntry } from '../dashboard/fixtures.js'

test('an entry is one line with its repeats, and escape sequences stay text', (t) => {
  const entry = timelineEntry({
    Time: '2026-03-01T03:00:00.5Z',
    LastTime: '2026-03-01T03:10:00Z',
    Message: 'a task failed: a\nb',
    Log: [{ Time: '', Stream: 'stdout', Text: '\x1b[2J\rok' }],
  })
  t.deepEqual(timelineText([entry]).split('\n').slice(1), [
    '2026-03-01T03:00:00Z   warning    task   service shop_mailer   a task failed: a\\nb [on w1; 3 times until 03:10:00Z]',
    '    | \\x1b[2J\\x0dok',
    '',
  ])
})
