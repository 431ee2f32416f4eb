import test from 'ava'
import { newerImageWarning } from '../../src/cli/service/newer-image.js'

function warning(image: string, created: Record<string, string>): Promise<string> {
  const get = async <T>(path: string): Promise<T> => {
    const Created = created[path.split('/')[2]!]
    if (!Created) throw new Error('No such image')
    return { Created } as T
  }
  return newerImageWarning({ get }, { image, updatedAt: '2026-01-05' })
}

test('a forced update warns only if its digest keeps it from a newer image of the tag', async (t) => {
  const pinned = 'app:1@sha256:a'
  t.regex(await warning(pinned, { 'app:1': '2026-01-03', [pinned]: '2026-01-02' }), /add --image app:1\n$/)
  t.regex(await warning(pinned, { 'app:1': '2026-01-06' }), /keeps its old image/)
  t.is(await warning(pinned, { 'app:1': '2026-01-02', [pinned]: '2026-01-02' }), '')
  t.is(await warning(pinned, { 'app:1': '2026-01-01' }), '')
  t.is(await warning(pinned, {}), '')
  t.is(await warning('app:1', { 'app:1': '2026-01-06' }), '')
})
