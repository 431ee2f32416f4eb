import test from 'ava'
import Fastify from 'fastify'
import { jsonList, OBJECTS_PER_CHUNK } from '../../src/api/json-list.js'
import { systemClock } from '../../src/common/index.js'

test('a list is the same JSON array, whether it is sent at once or in chunks', async (t) => {
  const app = Fastify()
  const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i)
  app.get<{ Params: { length: string } }>('/:length', async (request, reply) =>
    jsonList(reply, systemClock, numbers(Number(request.params.length)), (ID) => ({ ID })),
  )
  // The listener keeps the process alive while slices wait.
  const url = await app.listen({ host: '127.0.0.1', port: 0 })
  t.teardown(() => app.close())
  for (const length of [0, OBJECTS_PER_CHUNK, OBJECTS_PER_CHUNK + 1, 3 * OBJECTS_PER_CHUNK]) {
    const response = await fetch(`${url}/${length}`)
    t.regex(response.headers.get('content-type')!, /^application\/json/)
    t.is(response.headers.has('content-length'), length <= OBJECTS_PER_CHUNK)
    t.deepEqual(
      await response.json(),
      numbers(length).map((ID) => ({ ID })),
    )
  }
})
