import test from 'ava'
import { ask, serve } from './serve.js'

test('the filter reference matches whole names, not their last part', async (t) => {
  const repoTags = ['app:1', 'team/app:1', 'registry.invalid/team/app:1']
  const image = { id: 'sha256:1', repoTags, repoDigests: [], createdMs: 1, config: {} }
  const socket = await serve(t, { images: { list: async () => [image] } })
  const listed = async (pattern: string): Promise<string[]> => {
    const { text } = await ask(socket, 'GET', encodeURI(`/images/json?filters={"reference":["${pattern}"]}`))
    return JSON.parse(text)[0].RepoTags
  }
  t.deepEqual(await listed('app'), ['app:1'])
  t.deepEqual(await listed('a*:1'), ['app:1'])
  t.deepEqual(await listed('*/app'), ['team/app:1'])
})
