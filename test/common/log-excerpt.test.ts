// The error in the logs of failed programs. The logs of Node.js, Python, PostgreSQL and Miniflux are shortened real ones.
import test from 'ava'
import { logExcerpt, withDistinctErrors } from '../../src/common/log-excerpt.js'

const repeated = (count: number, text: string): string => Array(count).fill(text).join('\n')
const REQUESTS = repeated(20, 'GET / 200')

/** A program's log, and the lines that its excerpt must have. */
const LOGS: Readonly<Record<string, readonly [string, ...string[]]>> = {
  'Node.js with an unhandled event': [
    `node:events:502
      throw er; // Unhandled 'error' event
      ^

Error: connect ECONNREFUSED 127.0.0.1:1
    at TCPConnectWrap.afterConnect [as oncomplete] (node:net:1611:16)
Emitted 'error' event on Socket instance at:
    at emitErrorNT (node:internal/streams/destroy:169:8)
    at process.processTicksAndRejections (node:internal/process/task_queues:82:21) {
  errno: -111,
  code: 'ECONNREFUSED',
  syscall: 'connect',
  address: '127.0.0.1',
  port: 1
}

Node.js v20.20.2`,
    'Error: connect ECONNREFUSED 127.0.0.1:1',
  ],
  'Node.js without a module': [
    `Error: Cannot find module 'express'
Require stack:
- /app/b.js
${repeated(10, '    at Module._load (node:internal/modules/cjs/loader:1038:27)')}
  code: 'MODULE_NOT_FOUND',
  requireStack: [ '/app/b.js' ]
}

Node.js v20.20.2`,
    "Error: Cannot find module 'express'",
  ],
  'Python with a chained exception': [
    `Traceback (most recent call last):
  File "/usr/lib/python3.11/json/decoder.py", line 353, in raw_decode
    obj, end = self.scan_once(s, idx)
               ^^^^^^^^^^^^^^^^^^^^^^
json.decoder.JSONDecodeError: Expecting property name enclosed in double quotes: line 1 column 2 (char 1)

The above exception was the direct cause of the following exception:

Traceback (most recent call last):
${repeated(9, '  File "<string>", line 5, in <module>')}
RuntimeError: cannot read settings`,
    'json.decoder.JSONDecodeError: Expecting property name enclosed in double quotes: line 1 column 2 (char 1)',
    'RuntimeError: cannot read settings',
  ],
  'PostgreSQL with the data of another version': [
    `04:36:49.828 GMT [25650] FATAL:  database files are incompatible with server
04:36:49.828 GMT [25650] DETAIL:  The data directory was initialized by PostgreSQL version 14`,
    '04:36:49.828 GMT [25650] FATAL:  database files are incompatible with server',
    '04:36:49.828 GMT [25650] DETAIL:  The data directory was initialized by PostgreSQL version 14',
  ],
  'Miniflux with a bad setting': [
    'invalid value for key DATABASE_MAX_CONNS: value must be an integer',
    'invalid value for key DATABASE_MAX_CONNS: value must be an integer',
  ],
  'a panic of Go': [
    `panic: assignment to entry in nil map\n\ngoroutine 1 [running]:\n${repeated(9, 'main.load(0x1)\n\t/src/main.go:12 +0x1d')}`,
    'panic: assignment to entry in nil map',
  ],
  'an exception of Ruby': [
    `app.rb:3:in 'Hash#fetch': key not found: "KEY" (KeyError)\n${repeated(40, "\tfrom app.rb:9:in 'boot'")}`,
    `app.rb:3:in 'Hash#fetch': key not found: "KEY" (KeyError)`,
  ],
  'a message above a trace and a long shutdown in color': [
    `no such table\n${repeated(9, '    at step (boot.js:1)')}\n${repeated(30, '\x1b[35mWARN\x1b[39m stopping')}`,
    'no such table',
    'WARN stopping',
  ],
}

for (const [name, [log, ...expected]] of Object.entries(LOGS))
  test(`the excerpt has the error of ${name}`, (t) => {
    const excerpt = logExcerpt(
      `ERROR: an earlier request has failed\n${REQUESTS}\n${log}`.split('\n').slice(/Miniflux/.test(name) ? 1 : 0),
    )
    for (const line of expected) t.true(excerpt.includes(line), excerpt.join('\n'))
    t.true(excerpt.length <= 15)
    t.notRegex(excerpt.join('\n'), /earlier request|^\s+(at|from|File) |main\.go|\[35m/m)
  })

test('times, process IDs and ports make no other error', (t) => {
  const logs = [
    '04:36:49.828 [7] FATAL: step 1 failed for 10.0.0.2:41234',
    '04:37:02.001 [12] FATAL: step 1 failed for 10.0.0.3:39000',
    '04:37:09.500 [7] FATAL: step 2 failed for 10.0.0.2:41234',
  ]
  t.deepEqual(
    withDistinctErrors(logs, (log) => [log]),
    [logs[0], logs[2]],
  )
})
