// Which program and login `shoal.dump=auto` chooses. test/integration/auto-dump.soak.ts has real databases.
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { findPipelines } from '../../../src/common/shell-pipeline.js'
import { AUTO_DUMP_SCRIPT } from '../../../src/manager/backups/auto-dump.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-auto-dump-'))
test.after.always(() => rmSync(dir, { recursive: true }))
const FILE = join(dir, 'secret')
writeFileSync(FILE, 'from $file\n')

/** Runs the script in an image with these programs. A dump program prints its name, its password and its arguments. */
function dump(programs: string, env: Record<string, string>): string {
  const bin = join(dir, programs.replaceAll(' ', '+') || 'empty')
  if (mkdirSync(bin, { recursive: true })) {
    symlinkSync('/bin/cat', join(bin, 'cat'))
    for (const name of programs.split(' ').filter(Boolean)) {
      const output = name.includes('dump') ? `${name} "$PGPASSWORD$MYSQL_PWD" "$@"` : '"a b\n*"'
      writeFileSync(join(bin, name), `#!/bin/sh\nprintf '%s${name.includes('dump') ? '|' : ''}' ${output}\n`, {
        mode: 0o755,
      })
    }
  }
  const { status, stdout, stderr } = spawnSync('/bin/sh', ['-c', AUTO_DUMP_SCRIPT], { env: { ...env, PATH: bin } })
  return status === 0 ? String(stdout) : `failed: ${stderr}`
}

test("the login is the one that the image's entrypoint has created", (t) => {
  const [postgres, maria, mysql] = ['pg_dumpall', 'mariadb mariadb-dump', 'mysql mysqldump']
  const user = { MYSQL_USER: 'app', MYSQL_PASSWORD_FILE: FILE }
  for (const [programs, env, expected] of [
    [postgres, { POSTGRES_PASSWORD: 'a' }, /^pg_dumpall\|a\|.*\|postgres\|$/],
    [postgres, { POSTGRES_USER_FILE: FILE, POSTGRES_PASSWORD_FILE: FILE }, /\|from \$file\|.*\|from \$file\|$/],
    [postgres, { POSTGRES_USER: 'app', ...user }, /^pg_dumpall\|\|.*\|app\|$/],
    [postgres, { POSTGRES_USER_FILE: '/missing' }, /^failed: .*missing/],
    [
      maria,
      { MARIADB_ROOT_PASSWORD: 'a', MYSQL_ROOT_PASSWORD: 'b', ...user },
      /^mariadb-dump\|a\|.*=root\|.*\|a b\|\*\|$/,
    ],
    [maria, { MYSQL_ROOT_PASSWORD_FILE: FILE }, /^mariadb-dump\|from \$file\|.*=root\|/],
    [maria, { MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: '1', ...user }, /^mariadb-dump\|\|.*=root\|/],
    [maria, { MARIADB_ROOT_PASSWORD_HASH: '*1', ...user }, /\|from \$file\|.*=app\|/],
    [
      mysql,
      { MYSQL_RANDOM_ROOT_PASSWORD: '1', MYSQL_ROOT_PASSWORD: 'a', ...user },
      /^mysqldump\|from \$file\|.*=app\|/,
    ],
    [mysql, { MYSQL_RANDOM_ROOT_PASSWORD: '1' }, /^failed: the password of root is random/],
    [`${postgres} ${maria}`, { MYSQL_ROOT_PASSWORD: 'a' }, /^mariadb-dump/],
    [`${postgres} ${maria}`, { POSTGRES_PASSWORD: 'a' }, /^pg_dumpall/],
    ['', {}, /^failed: the image has none of/],
  ] as const)
    t.regex(dump(programs, env), expected)
})

test('the script needs no shell with pipefail', (t) => {
  t.deepEqual(findPipelines(['/bin/sh', '-c', AUTO_DUMP_SCRIPT]), { scriptIndex: null, hasNested: false })
})
