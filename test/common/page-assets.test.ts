// Which scripts and style sheets a page loads.
import test from 'ava'
import { pageAssets } from '../../src/common/rules/page-assets.js'

const CASES: Record<string, readonly [html: string, ...urls: string[]]> = {
  'any quotes and case': [
    '<SCRIPT defer SRC=a.js></SCRIPT><link href=\'/b.css\' rel="Stylesheet"/>',
    '/app/a.js',
    '/b.css',
  ],
  'character references': ['<script src="&#x2F;load?a=1&amp;b=2&#038;c"></script>', '/load?a=1&b=2&c'],
  'a base': ['<base href="/admin/"><link rel=modulepreload href="./a.js">', '/admin/a.js'],
  'another host': ['<script src="//cdn.test/a.js"></script>', 'https://cdn.test/a.js'],
  'comments and templates': ['<!-- <script src=a.js></script> --><template><script src=b.js></script></template>'],
  'text in a script': [
    '<script>write("<link rel=stylesheet href=a.css>")</script><script src=b.js></script>',
    '/app/b.js',
  ],
  'what no browser runs': [
    '<link rel=icon href=a.ico><script type=text/plain src=a.js></script><script data-src=b.js>',
  ],
  'no URL of HTTP': ['<script src=""></script><script src="data:,1"></script><script src="http://["></script>'],
  'a page that is cut off': ['<script src="/a.'],
}

for (const [name, [html, ...urls]] of Object.entries(CASES))
  test(`the assets of a page: ${name}`, (t) =>
    t.deepEqual(
      pageAssets(html, 'https://a.test/app/').map(({ URL }) => URL.replace('https://a.test', '')),
      urls,
    ))
