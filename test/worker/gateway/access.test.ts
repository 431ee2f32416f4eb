// Allow lists and passwords, with the real HAProxy and the real htpasswd.
import { createServer } from 'node:http'
import test from 'ava'
import { DomainRoute } from '#proto'
import { contains, formatCidr, parseCidr } from '../../../src/common/ip.js'
import { addressPrefixes } from '../../../src/worker/gateway/haproxy-maps.js'
import { basic, htpasswd, proxyTest, restricted, site, usersFile } from './proxy-kit.js'

test("a subnet's prefixes match its first and last address, and not their neighbours", (t) => {
  for (const [address, bits] of [
    ['171.205.239.90', 32],
    ['abcd:1234:5678:9abc:def0:1357:9bdf:5a5a', 128],
  ] as const)
    for (let prefix = 0; prefix <= bits; prefix++) {
      const cidr = parseCidr(`${address}/${prefix}`)!
      const end = cidr.base + (1n << BigInt(bits - prefix))
      for (const value of [cidr.base - 1n, cidr.base, end - 1n, end].filter(
        (v) => v >= 0 && v >> BigInt(bits) === 0n,
      )) {
        const key = `${bits / 8}:${value
          .toString(16)
          .padStart(bits / 4, '0')
          .toUpperCase()}`
        t.is(
          addressPrefixes(formatCidr(cidr)).some((p) => key.startsWith(p)),
          contains(cidr, { bits, value }),
        )
      }
    }
})

proxyTest("an allow list admits its clients to its service's routes, and changes without a reload", async (t, kit) => {
  const port = await kit.task('ok')
  const apply = (...allow: string[]) => {
    const admin = { port, path: '/admin', ...(allow.length > 0 ? restricted({ allow }) : {}) }
    const other = site('b.test', { port, ...restricted({ serviceId: 'other', allow: ['127.0.0.9/32'] }) })
    return kit.apply([site('a.test', { port, serviceId: 'none' }, admin), other], { trustedProxies: ['127.0.0.1/32'] })
  }
  const from = (localAddress: string, target = 'a.test/admin', headers = {}) =>
    kit.status(target, headers, { localAddress })
  const forwarded = (list: string) => kit.status('a.test/admin', { 'x-forwarded-for': list })
  await apply()
  const pid = await kit.pid()
  t.is(await from('127.0.0.9'), 200)
  await apply('127.0.0.0/30', '192.0.2.128/25', '2001:db8::/33')
  t.deepEqual([await from('127.0.0.3'), await from('127.0.0.4'), await from('127.0.0.9')], [200, 403, 403])
  t.deepEqual([await from('127.0.0.3', 'b.test'), await from('127.0.0.9', 'b.test')], [403, 200])
  t.is(await from('127.0.0.4', 'a.test/'), 503)
  t.is(await from('127.0.0.4', 'a.test/admin', { 'x-forwarded-for': '127.0.0.3', 'x-real-ip': '127.0.0.3' }), 403)
  for (const list of ['192.0.2.128', '2001:db8:7fff::1', '198.51.100.1, 192.0.2.255'])
    t.is(await forwarded(list), 200, list)
  // 32.1.13.184 has the bytes of 2001:db8, and 7f00:1:: those of 127.0.0.1.
  for (const list of [
    '192.0.2.127',
    '2001:db8:8000::1',
    '192.0.2.128, 198.51.100.1',
    'unknown',
    '32.1.13.184',
    '7f00:1::',
  ])
    t.is(await forwarded(list), 403, list)
  await apply('0.0.0.0/0')
  t.deepEqual([await from('127.0.0.4'), await forwarded('2001:db8::1')], [200, 403])
  await apply()
  t.is(await forwarded('2001:db8::1'), 200)
  t.is(await kit.pid(), pid)
})

proxyTest('no spelling of a path bypasses its access rules by the route on /', async (t, kit) => {
  const port = await kit.task('ok')
  const admin = { port, path: '/admin', ...restricted({ serviceId: 'admin', allow: ['127.0.0.9/32'] }) }
  const routes = [{ port }, admin, { port, path: '/admin/Public' }]
  await kit.apply([site('a.test', { port })])
  await kit.apply([site('a.test', ...routes), site('b.test', { port })])
  for (const [status, paths] of [
    [403, '/admin //admin ///admin/x /%61dmin /ADMIN /./admin /%2e/admin /%2fadmin /admin%2fx /\\admin /%5cadmin'],
    [403, '/admin;a=1 /;a%2fb/admin /admin%3b'],
    [400, '/x/../admin /x/%2e%2e/admin /x/..;/admin /%61dmin/%zz /admin%00'],
    [200, '/ /administrator //other /x/admin /a%20b /admin/Public/x'],
  ] as const)
    for (const path of paths.split(' ')) t.is(await kit.status(`a.test${path}`), status, path)
  t.is(await kit.status('b.test/x/../%zz'), 200)
})

proxyTest('each kind of hash that htpasswd writes admits its password and no other', async (t, kit) => {
  const passwords = ['x', '', 'sixteen bytes...', `pä:ß "'$%[src],\\ ${'long'.repeat(10)}`]
  const users = ['-m', '-B', '-2', '-5', '-s'].flatMap((flag) =>
    passwords.map((password, i) => ({ name: `Jö "${flag}" #${i}; $x`, password, flag })),
  )
  const files = [usersFile('users', ...users.map((u) => htpasswd(u.name, u.password, u.flag)))]
  const port = await kit.task()
  await kit.apply([site('open.test', { port, serviceId: 'other' })])
  await kit.apply([site('a.test', { port, ...restricted({ usersId: 'users' }) })], { files })
  for (const { name, password } of users) {
    t.is(await kit.status('a.test', basic(name, `${password}y`)), 401, name)
    // The second is answered from the table of logins.
    for (let i = 0; i < 2; i++) {
      const { status, body } = await kit.get('a.test', basic(name, password))
      t.is(status, 200, name)
      t.deepEqual(JSON.parse(body).authorization, [basic(name, password).authorization])
    }
    t.is(await kit.status('a.test', basic(name, `y${password}`)), 401, name)
  }
  t.like(await kit.get('a.test'), {
    status: 401,
    headers: { 'www-authenticate': 'Basic realm="Restricted", charset="UTF-8"' },
  })
  const right = basic(users[0]!.name, 'x').authorization
  for (const authorization of [
    'Basic',
    'Basic !',
    'Bearer x',
    basic('nobody', 'x').authorization,
    basic('', '').authorization,
    [right, 'Basic eDp5'],
  ])
    t.is(await kit.status('a.test', { Authorization: authorization }), 401, String(authorization))
})

proxyTest('a changed file ends old logins, users belong to one service, and challenges need none', async (t, kit) => {
  const port = await kit.task('ok')
  const [ann, bob, eve] = [htpasswd('ann', 'a', '-B'), htpasswd('bob', 'b', '-B'), htpasswd('eve', 'e')]
  const apply = (id: string, ...lines: string[]) => {
    const domains = [
      site('a.test', { port, ...restricted({ usersId: id, allow: ['127.0.0.1/32'] }) }),
      { ...site('b.test', { port, ...restricted({ serviceId: 'other', usersId: 'eve' }) }), acme: true, https: true },
    ]
    return kit.apply(domains, { files: [usersFile(id, ...lines), usersFile('eve', eve)] })
  }
  const login = (user: string, password: string) => kit.status('a.test', basic(user, password))
  await apply('v1', ann, bob)
  t.deepEqual([await login('ann', 'a'), await login('bob', 'b'), await login('eve', 'e')], [200, 200, 401])
  t.is(await kit.status('a.test', basic('ann', 'a'), { localAddress: '127.0.0.2' }), 403)
  t.is((await kit.get('b.test/.well-known/acme-challenge/token')).body, 'token.thumb')
  // No browser is asked for a password without TLS.
  t.is(await kit.status('b.test'), 308)
  const pid = await kit.pid()
  await apply('v2', htpasswd('ann', 'md5'))
  t.deepEqual([await login('ann', 'a'), await login('ann', 'md5'), await login('bob', 'b')], [401, 200, 401])
  t.is(await kit.pid(), pid)
  await apply('v3', htpasswd('ann', 'new', '-B'))
  t.deepEqual([await login('ann', 'md5'), await login('ann', 'new')], [401, 200])

  // An older daemon reads only version 1. A new one starts HAProxy again without managers.
  t.is(kit.record.version, 2)
  await kit.stop()
  await kit.newProxy().apply(null, new AbortController().signal)
  t.deepEqual([await login('ann', 'md5'), await login('ann', 'new')], [401, 200])
})

proxyTest("wrong passwords for a slow hash are limited, but neither others' nor known logins", async (t, kit) => {
  const file = usersFile('users', htpasswd('ann', 'a', '-B'), htpasswd('bob', 'b', '-B'))
  const files = [{ ...file, users: file.users.map((user) => ({ ...user, costMs: 250 })) }]
  await kit.apply([site('a.test', { port: await kit.task(), ...restricted({ usersId: 'users' }) })], { files })
  t.is(await kit.status('a.test', basic('ann', 'a')), 200)
  const statuses = await Promise.all(Array.from({ length: 30 }, (_, i) => kit.status('a.test', basic('ann', `${i}`))))
  t.deepEqual(
    [...new Set(statuses)].sort((a, b) => a - b),
    [401, 429],
  )
  t.is(await kit.status('a.test', basic('ann', 'a')), 200)
  t.is(await kit.status('a.test', basic('bob', 'b'), { localAddress: '127.0.0.2' }), 200)
})

proxyTest('a route whose rules cannot be applied is closed, and other domains are served', async (t, kit) => {
  const port = await kit.task('ok')
  const other = site('other.test', { port, serviceId: 'other' })
  const statuses = async () => [await kit.status('a.test'), await kit.status('other.test')]
  const closed = [
    restricted({ usersId: 'missing' }),
    restricted({ allow: ['0.0.0.0/0'], error: 'secret users not found' }),
    // What is left of a route after an older manager has passed it on.
    DomainRoute.create({ ...restricted({ allow: ['0.0.0.0/0'] }), port, access: null }),
  ]
  for (const route of closed) {
    await kit.apply([site('a.test', { port }), other])
    t.deepEqual(await statuses(), [200, 200])
    await kit.apply([site('a.test', { port, ...route }), other])
    t.deepEqual(await statuses(), [503, 200])
  }

  await kit.apply([site('a.test', { port }), other])
  t.is(kit.record.version, 1)
  const domains = [site('a.test', { port, ...restricted({ allow: ['127.0.0.2/32'] }) }), other]
  const apply = () => kit.apply(domains, { trustedProxies: ['192.0.2.0/24'] })
  kit.extraConfig = 'no such keyword\n'
  await t.throwsAsync(apply(), { code: 'proxyConfig' })
  t.deepEqual(await statuses(), [503, 200])
  kit.extraConfig = ''
  await apply()
  t.is(await kit.status('a.test', {}, { localAddress: '127.0.0.2' }), 200)
})

proxyTest("a check reaches a restricted route's task, and clients cannot use its header", async (t, kit) => {
  const seen: unknown[] = []
  const server = createServer(({ url, headers }, response) => {
    seen.push([url, headers.host, headers['x-forwarded-proto'], headers['x-shoal-backend']])
    response.writeHead(204).end()
  })
  const sites = [
    site('a.test', {
      port: await kit.listen(server),
      checkPath: '/up?db=1',
      ...restricted({ allow: ['192.0.2.0/24'] }),
    }),
  ]
  const check = () => kit.proxy.check({ domain: 'a.test', path: '' }, new AbortController().signal)
  await kit.apply(sites)
  t.is(await check(), 204)
  t.is(await kit.status('a.test/up', { 'x-shoal-backend': 'b0' }), 403)
  t.deepEqual(seen, [['/up?db=1', 'a.test', 'http', undefined]])
  await kit.apply(sites, { endpoints: [] })
  await kit.apply(sites, { endpoints: [], trustedProxies: ['192.0.2.1/32'] })
  t.is(await check(), 503, 'without a task, and after a reload')
  await kit.stop()
  t.is(await check(), null)
})
