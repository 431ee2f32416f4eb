import test from 'ava'
import { firstError, isKind, isOutOfSpace, notFound, ShoalError } from '../../src/common/index.js'

/** What a caller catches if `error` ends a scope whose two disposals fail too. */
async function afterFailedDisposals(error: Error) {
  const failing = { [Symbol.asyncDispose]: () => Promise.reject(new Error('failed to close')) }
  try {
    await using _outer = failing
    await using _inner = failing
    throw error
  } catch (caught) {
    return caught
  }
}

test('an error keeps its message, kind and code when a disposal fails too', async (t) => {
  const error = notFound('imageNotFound', 'no such image: web')
  const caught = await afterFailedDisposals(error)
  t.true(caught instanceof SuppressedError)
  t.is(firstError(caught), error)
  t.is(ShoalError.from(caught), error)
  t.true(isKind(caught, 'notFound'))
})

test('a full disk is recognized when a disposal fails too', async (t) => {
  const caught = await afterFailedDisposals(Object.assign(new Error('write failed'), { code: 'ENOSPC' }))
  t.true(isOutOfSpace(caught))
  t.is(ShoalError.from(caught).message, 'write failed')
})
