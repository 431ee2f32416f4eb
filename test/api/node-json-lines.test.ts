import { PassThrough } from 'node:stream'
import test from 'ava'
import { requestJsonLines } from '../../src/common/json-lines-request.js'

test('a request to a node fails if it has timed out, or lost its connection, before it is sent', async (t) => {
  const connection = new PassThrough()
  await t.throwsAsync(requestJsonLines(connection, 'GET', '/', AbortSignal.abort(new Error('late'))).next())
  t.true(connection.destroyed)
  const closed = requestJsonLines(connection, 'GET', '/', new AbortController().signal)
  await t.throwsAsync(closed.next(), { code: 'nodeSilent' })
})
