// The lines that the real HAProxy logs, and the stacks that they belong to.
import { DomainRedirect } from '#proto'
import { stackLinePattern } from '../../../src/common/rules/access-log.js'
import { until } from '../../support/until.js'
import { type ProxyKit, proxyTest, site, withOptions } from './proxy-kit.js'

const linesOf = (kit: ProxyKit): string[] => kit.log.split('\n').slice(0, -1)
const stacksOf = (line: string): string[] =>
  ['shop', 'shop.2', 'shop-2', 'blog'].filter((stack) => new RegExp(stackLinePattern(stack)).test(line))

proxyTest('a line has the stack of its route, the referrer without its query, and the user agent', async (t, kit) => {
  const port = await kit.task('ok')
  const shop = withOptions({ stack: 'shop' })
  await kit.apply([
    site('a.test', { port, ...shop }, { port, path: '/blog', ...withOptions({ stack: 'blog' }) }),
    { ...site('www.a.test'), redirectTo: 'http://a.test', redirects: [DomainRedirect.create(shop)] },
    { ...site('tls.test', { port, ...withOptions({ stack: 'shop.2' }) }), https: true },
    site('plain.test', { port }),
  ])
  const imitation = '" 200 1 1 - -- blog "-" "-'
  const long = { referer: '"'.repeat(9000), 'user-agent': 'é'.repeat(9000) }
  const cases: [Parameters<ProxyKit['get']>, string[]][] = [
    [['a.test/x?token=1', { referer: 'https://b.test/p?token=2#f', 'user-agent': 'Agent/1 (a, "b")' }], ['shop']],
    [['a.test/blog/1'], ['blog']],
    [['www.a.test'], ['shop']],
    [['tls.test'], ['shop.2']],
    [['plain.test'], []],
    [['a.test/.shoal/health'], []],
    [['unknown.test', { 'user-agent': imitation, referer: imitation }], []],
    [['unknown.test', { host: `x "GET / HTTP/1.1${imitation}` }], []],
    [[`a.test/${'"'.repeat(9000)}`, long], ['shop']],
  ]
  for (const [i, [request, stacks]] of cases.entries()) {
    await kit.get(...request)
    const line = await until(`line ${i} is logged`, () => linesOf(kit)[i])
    t.deepEqual(stacksOf(line), stacks, line)
  }
  t.regex(
    linesOf(kit)[0]!,
    /^127\.0\.0\.1 a\.test "GET \/x HTTP\/1\.1" 200 \d+ \d+ 127\.0\.0\.1 -- shop "https:\/\/b\.test\/p" "Agent\/1 \(a, \\"b\\"\)"$/,
  )
  t.regex(linesOf(kit)[4]!, / -- - "-" "-"$/)
  // A line of the previous release ends with the termination state.
  t.deepEqual(stacksOf('192.0.2.1 a.test "GET / HTTP/1.1" 200 1 1 10.0.0.1 --'), [])
})
