import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { trackedDirectory } from '../../../src/cli/deploy/git.js'
import { isSender } from '../../../src/manager/deploys/projects/absence.js'
import { commitAll, git } from '../../support/git.js'

/** Returns a new directory with these files. */
function directoryWith(t: ExecutionContext, ...names: string[]): string {
  const top = realpathSync(mkdtempSync(join(tmpdir(), 'shoal-git-')))
  t.teardown(() => rmSync(top, { recursive: true }))
  write(top, ...names)
  return top
}

function write(top: string, ...names: string[]): void {
  for (const name of names) {
    mkdirSync(dirname(join(top, name)), { recursive: true })
    writeFileSync(join(top, name), name.endsWith('.gitignore') ? '*.pem\n/vendor/\n' : name)
  }
}

/** Returns "tracked" or "untracked", and the paths that are not checked out. */
function stateOf(project: string, path: string, isLeftOut?: (name: string) => boolean): string {
  const { isFullyTracked, notCheckedOut } = trackedDirectory(join(project, path), project, isLeftOut)
  return [isFullyTracked ? 'tracked' : 'untracked', ...notCheckedOut.map((name) => name || '.')].join(' ')
}

test('after git clean, a checkout no longer counts as the sender of its ignored files', (t) => {
  const top = directoryWith(t, '.gitignore', 'certs/openssl.cnf', 'certs/key.pem')
  const isOwn = (isFullyTracked: boolean): boolean =>
    isSender(
      { Origin: 'laptop', FullyTrackedPaths: stateOf(top, 'certs') === 'tracked' ? ['./certs'] : [] },
      './certs',
      {
        origins: ['laptop'],
        isFullyTracked,
      },
    )
  commitAll(top)
  t.true(isOwn(false))
  git(top, 'clean', '-fdx')
  t.false(isOwn(false))
  t.true(isOwn(true))
})

test('a directory is tracked unless it has an untracked or ignored file that a deploy sends', (t) => {
  const top = directoryWith(t, '.gitignore', 'a/f', 'b/f', '[ab]/f', 'c/f')
  t.is(stateOf(top, 'a'), 'untracked', 'outside a repository')
  commitAll(top)
  write(top, 'a/new', 'b/key.pem', 'c/uploads/photo')
  t.deepEqual(
    ['a', 'b', '[ab]', 'c', '.'].map((path) => stateOf(top, path)),
    ['untracked', 'untracked', 'tracked', 'untracked', 'untracked'],
  )
  t.is(
    stateOf(top, 'c', (name) => name === 'uploads'),
    'tracked',
  )
})

test('a directory without files is tracked only if git may have deleted them', (t) => {
  const top = directoryWith(t, 'shop/.gitignore', 'shop/removed/f', 'shop/lost/f', 'other/f')
  const shop = join(top, 'shop')
  for (const directory of [shop, join(top, 'other')]) commitAll(directory)
  git(shop, 'rm', '-r', 'removed')
  rmSync(join(shop, 'lost'), { recursive: true })
  t.deepEqual(
    ['removed', 'lost', 'vendor', '../other/theme', '../shared'].map((path) => stateOf(shop, path)),
    ['tracked', 'untracked', 'untracked', 'untracked', 'untracked'],
  )
  mkdirSync(join(shop, 'vendor'))
  t.is(stateOf(shop, 'vendor'), 'untracked')
  t.is(stateOf(shop, '../other'), 'tracked')
})

test('a sparse checkout and a missing submodule name what is not checked out', (t) => {
  const top = directoryWith(t, 'theme/css/f', 'shop/site/index', 'shop/site/docs/f', 'shop/conf/f')
  const [shop, clone] = [join(top, 'shop'), join(top, 'clone')]
  for (const directory of [shop, join(top, 'theme')]) commitAll(directory)
  git(shop, 'submodule', 'add', '../theme', 'site/theme')
  commitAll(shop)
  git(top, 'clone', '--depth=1', `file://${shop}`, clone)
  t.deepEqual(
    ['conf', 'site', 'site/theme', 'site/theme/css'].map((path) => stateOf(clone, path)),
    ['tracked', 'tracked theme', 'tracked .', 'untracked .'],
  )
  git(clone, 'submodule', 'update', '--init')
  t.is(stateOf(clone, 'site'), 'tracked')
  write(clone, 'site/theme/new')
  t.is(stateOf(clone, 'site'), 'untracked')

  git(shop, 'sparse-checkout', 'set', '--no-cone', '/*', '!/site/docs', '!/conf')
  t.deepEqual([stateOf(shop, 'site'), stateOf(shop, 'conf')], ['tracked docs/f', 'untracked f'])
})

test.serial('without the git command, nothing is tracked', (t) => {
  const top = directoryWith(t, 'a/f')
  commitAll(top)
  const { PATH } = process.env
  t.teardown(() => Object.assign(process.env, { PATH }))
  process.env.PATH = top
  t.is(stateOf(top, 'a'), 'untracked')
})
