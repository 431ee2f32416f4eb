import test from 'ava'
import type { Api } from '../../src/cli/api.js'
import { remove } from '../../src/cli/stack/retry.js'

/** An API that refuses the first removal with status 403, and accepts the second. */
function refusingOnce(message: string): Api {
  let calls = 0
  const api = {
    get: async () => [],
    async delete() {
      if (++calls === 1) throw Object.assign(new Error(message), { status: 403 })
    },
  }
  return api as unknown as Api
}

test('a removal that the user may not make fails at once', async (t) => {
  for (const path of ['/services/a', '/networks/a']) {
    const message = `DELETE ${path} needs the role deployer, and user ann is a viewer`
    await t.throwsAsync(
      remove(refusingOnce(message), path, () => {}),
      { message },
    )
  }
})

test('the removal of a network with endpoints is retried', async (t) => {
  const api = refusingOnce('error while removing network: network a has active endpoints')
  await t.notThrowsAsync(remove(api, '/networks/a', () => {}))
})
