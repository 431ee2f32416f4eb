import test from 'ava'
import type { Cli } from '../../../src/cli/command.js'
import { removeStacks } from '../../../src/cli/stack/remove.js'
import { ApiError } from '../../../src/common/api/engine-client.js'

test("stack rm fails for another team's stack, and only warns of an empty one, also with dockerd", async (t) => {
  const errors: Record<string, Error> = {
    '/shoal/stacks/bank/grants': new ApiError('stack bank does not belong to the stacks of user ci', 403),
    '/shoal/stacks/old/grants': new ApiError('page not found', 404),
  }
  const get = (path: string): Promise<object[]> => (errors[path] ? Promise.reject(errors[path]) : Promise.resolve([]))
  const lines: string[] = []
  const cli = { api: async () => ({ get }), err: (line: string) => lines.push(line) } as unknown as Cli
  await t.throwsAsync(removeStacks(cli, ['bank', 'shop', 'old'], { detach: true }), {
    message: /stack bank does not belong/,
  })
  t.deepEqual(lines, ['Nothing found in stack: shop\n', 'Nothing found in stack: old\n'])
})

test('stack rm of a misspelt name succeeds as in Docker, and names the similar stack', async (t) => {
  const service = { Spec: { Name: 'shop_web', Labels: { 'com.docker.stack.namespace': 'shop' } } }
  const get = async (path: string, query?: { filters?: { label?: string[] } }): Promise<object[]> =>
    path === '/services' && query?.filters?.label?.[0] === 'com.docker.stack.namespace' ? [service] : []
  const lines: string[] = []
  const cli = { api: async () => ({ get }), err: (line: string) => lines.push(line) } as unknown as Cli
  await removeStacks(cli, ['shpo', 'blog'], { detach: true })
  t.deepEqual(lines, [
    'Nothing found in stack: shpo\n',
    'A stack with a similar name exists: shop\n',
    'Nothing found in stack: blog\n',
  ])
})
