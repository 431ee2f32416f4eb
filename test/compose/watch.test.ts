// develop.watch: which files mean what to which service.
import test from 'ava'
import { watchRules, workFor } from '../../src/compose/watch.js'
import { projectOf } from './support.js'

const FILE = `services:
  web:
    build: ./web
    develop:
      watch:
        - {path: ./web/src, action: sync, target: /app, ignore: [node_modules/], include: ["**/*.js", "*.css"], initial_sync: true}
        - {path: ./web/conf, action: sync+restart, target: /etc/web/}
        - {path: ./web/package.json, action: rebuild}
        - {path: ./web/lib, action: sync+exec, target: /lib, exec: {command: [reload]}}
  other: {image: a, develop: {watch: [{path: ./shared, action: restart}]}}
`
const rules = watchRules(
  projectOf(FILE),
  (directory) => (directory === '/p/web' ? '\ufeff**/*.log\n!conf/keep.log\n' : null),
  () => {},
)
const work = (...files: string[]) =>
  workFor(
    rules,
    files.map((f) => `/p/${f}`),
  )

test('files are copied to their places; what is ignored or not included is not', (t) => {
  t.deepEqual(
    work('web/src/a/b.js', 'web/src/a.css', 'web/src/a/b.css', 'web/src/node_modules/x.js', 'web/src/.a.js.swp'),
    [
      {
        service: 'web',
        rebuilds: false,
        copied: [
          { from: '/p/web/src/a/b.js', to: '/app/a/b.js' },
          { from: '/p/web/src/a.css', to: '/app/a.css' },
        ],
        restarts: false,
        execs: [],
      },
    ],
  )
  t.deepEqual(work('web/srcs/a.js', 'elsewhere', 'web/conf/a.log'), [])
  t.true(rules[0]!.isInitial)
})

test('each action, and .dockerignore with its exceptions', (t) => {
  t.like(work('web/conf/keep.log')[0], { copied: [{ to: '/etc/web/keep.log' }], restarts: true })
  t.like(work('web/package.json', 'web/lib/a')[0], { rebuilds: true })
  t.like(work('web/lib/a')[0], { restarts: false, execs: [{ command: ['reload'] }] })
  t.like(work('shared/a')[0], { service: 'other', restarts: true, copied: [] })
})

test('directories that nobody looks into are not watched', (t) => {
  const closed = (path: string) => rules.every((r) => r.isPruned(`/p/${path}`))
  t.true(closed('web'))
  t.false(closed('web/src/a'))
  const one = watchRules(
    projectOf(FILE),
    () => null,
    () => {},
  )[0]!
  t.true(one.isPruned('/p/web/src/node_modules'))
  t.true(one.isPruned('/p/web/src/.git'))
})

test('errors are reported with their location, and what is mounted is not copied', (t) => {
  const warnings: string[] = []
  const of = (service: string) =>
    watchRules(
      projectOf(`services: {a: {${service}}}`),
      () => null,
      (w) => warnings.push(w),
    )
  t.throws(() => of('image: a, develop: {watch: [{path: x, action: rebuild}]}'), {
    message: 'services.a.develop.watch[0]: the action rebuild needs a build section',
  })
  t.throws(() => of('image: a, develop: {watch: [{path: x, action: sync+exec, target: /y}]}'), {
    message: /needs exec\.command$/,
  })
  t.deepEqual(of('image: a, volumes: [".:/app"], develop: {watch: [{path: x, action: sync, target: /y}]}'), [])
  t.deepEqual(warnings, ['services.a.develop.watch[0]: /p/x is mounted at /app already: it is not watched'])
})
