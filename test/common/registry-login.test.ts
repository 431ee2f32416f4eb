import test from 'ava'
import { withClusterLogin } from '../../src/common/api/registry-login.js'
import { notFound, unavailable } from '../../src/common/index.js'

test("after a refusal of the service's login, the cluster's is tried, or none", async (t) => {
  const attempts = async (own: string, cluster: string, valid: string): Promise<string> => {
    const tried: string[] = []
    const error = await withClusterLogin(
      { username: own },
      async () => (cluster ? { username: cluster } : undefined),
      async (login) => {
        const name = login?.username ?? 'anonymous'
        tried.push(name)
        if (valid === 'down') throw unavailable('registryUnreachable', 'down')
        if (name !== valid) throw notFound('pullDenied', `refused ${name}`)
      },
    ).catch(({ message }: Error) => message)
    return [...tried, error ?? 'ok'].join(', ')
  }
  t.is(await attempts('job', 'admin', 'job'), 'job, ok')
  t.is(await attempts('job', 'admin', 'admin'), 'job, admin, ok')
  t.is(await attempts('job', '', 'anonymous'), 'job, anonymous, ok')
  t.is(await attempts('job', 'admin', 'nobody'), 'job, admin, refused job')
  t.is(await attempts('job', 'admin', 'down'), 'job, down')
  t.is(await attempts('', 'admin', 'admin'), 'admin, ok')
})
