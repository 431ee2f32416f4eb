// Releases that start and answer, and are broken all the same, and the applications' own tests that notice that.
import type { ImageChange } from './releases.js'

export interface BrokenReleases {
  /** The service `smoke` for `shoal protect --test`. Its image has busybox. */
  readonly test?: { readonly networks?: readonly string[]; readonly script: string }
  /** By what they break. */
  readonly releases: Readonly<Record<string, ImageChange>>
}

/** A test that logs in to an API with a password, and then writes a record. */
const apiTest = (login: string, user: string, write: string): string => `
auth="Authorization: Basic $(printf %s ${user} | busybox base64)"
busybox wget -qO- --header "$auth" ${login}
busybox wget -qO- --header "$auth" --header 'Content-Type: application/json' --post-data '{"title":"smoke"}' ${write}
`

/** A release with a migration in PostgreSQL. `url` is expanded by the shell. */
const migration = (url: string, sql: string): ImageChange => ({
  hasPsql: true,
  script: `until /opt/app/bin/psql "${url}" -c '${sql.replaceAll("'", `'\\''`)}'; do busybox sleep 1; done\nexec "$@"`,
})

const rejectInserts = (table: string): string => `ALTER TABLE ${table} ADD CHECK (id < 0) NOT VALID`
const GITEA_URL = 'postgres://gitea:$GITEA__database__PASSWD@db/gitea'

export const BROKEN_RELEASES: Readonly<Record<string, BrokenReleases>> = {
  miniflux: {
    test: { script: apiTest('http://miniflux:8080/v1/me', 'admin:trial-only', 'http://miniflux:8080/v1/categories') },
    releases: {
      login: migration('$DATABASE_URL', 'UPDATE users SET password = reverse(password)'),
      writes: migration('$DATABASE_URL', rejectInserts('categories')),
    },
  },
  gitea: {
    test: {
      networks: ['gitea'],
      script: apiTest(
        'http://server:3000/api/v1/user',
        'ops:trial-only-1',
        'http://server:3000/api/v1/repos/ops/work/issues',
      ),
    },
    releases: {
      login: migration(GITEA_URL, 'UPDATE "user" SET passwd = reverse(passwd)'),
      writes: migration(GITEA_URL, rejectInserts('issue')),
    },
  },
  ghost: {
    releases: { 'style sheet': { removed: 'var/lib/ghost/current/content/themes/source/assets/built/screen.css' } },
  },
}
