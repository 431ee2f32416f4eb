import type { VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { isAdmin, seesAllStacks } from '../permissions.js'
import type { UserView } from '../protocol.js'
import { Button } from './components/controls.js'
import { Icon, type IconName } from './components/icon.js'
import { Badge } from './components/values.js'
import { capitalized, counted } from './format.js'
import type { Cluster } from './state/cluster.js'
import { connectionStore, sessionStore, staleStore, useIsLive, userStore } from './state/connection.js'
import { incidentsOf } from './state/incidents.js'
import { href } from './state/route.js'
import type { Status } from './state/status.js'
import { useStore } from './state/store.js'
import { chooseTheme, themeStore } from './state/theme.js'

const SECTIONS: readonly (readonly [path: string, icon: IconName])[] = [
  ['', 'overview'],
  ['timeline', 'clock'],
  ['services', 'service'],
  ['nodes', 'node'],
  ['what-if', 'alert'],
  ['domains', 'domain'],
  ['volumes', 'volume'],
  ['backups', 'backup'],
  ['logs', 'search'],
  ['events', 'events'],
  ['audit', 'logs'],
  ['lab', 'lab'],
]

export function Sidebar({
  cluster,
  section,
  onSkip,
}: {
  cluster: Cluster
  section: string
  onSkip: () => void
}): VNode {
  const session = useStore(sessionStore)
  const user = useStore(userStore)
  const isShown = (path: string): boolean => (path === 'lab' ? cluster.lab !== null : path !== 'audit' || isAdmin(user))
  const otherTheme = useStore(themeStore) === 'dark' ? 'light' : 'dark'
  const current = section === 'stacks' || section === 'tasks' ? 'services' : section
  const problems = incidentsOf(cluster.problems).length
  const menu = useRef<HTMLElement>(null)
  // On a narrow screen the menu scrolls sideways.
  useLayoutEffect(() => {
    menu.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' })
  }, [current, cluster.isLoaded])
  return (
    <header class="sidebar">
      <button type="button" class="button skip" onClick={onSkip}>
        Skip to content
      </button>
      <a class="brand" href="#/">
        <img src="icon.svg" alt="" width={26} height={26} />
        Shoal
      </a>
      <nav ref={menu} aria-label="Main">
        {SECTIONS.filter(([path]) => isShown(path)).map(([path, icon]) => (
          <a key={path} href={href(path)} aria-current={path === current ? 'page' : undefined}>
            <Icon name={icon} />
            {capitalized(path || 'overview')}
            {path === '' && problems > 0 && (
              <span class="count" title={counted(problems, 'incident')}>
                {problems}
              </span>
            )}
          </a>
        ))}
      </nav>
      <div class="session">
        <div class="toolbar">
          <Badge status={useConnectionStatus()} />
          {session.isReadOnly && session.engine !== '' && <span class="tag">Read-only</span>}
          <Button
            variant="quiet"
            icon={otherTheme === 'dark' ? 'moon' : 'sun'}
            label={`Use the ${otherTheme} theme`}
            onClick={() => chooseTheme(otherTheme)}
          />
        </div>
        {user.name !== '' && <User user={user} />}
        <p class="muted small" title={session.engine}>
          {session.engine}
        </p>
      </div>
    </header>
  )
}

function User({ user }: { user: UserView }): VNode {
  const stacks = seesAllStacks(user) ? 'all stacks' : user.stacks.join(', ')
  const rights = isAdmin(user) ? user.role : `${user.role} of ${stacks}`
  return (
    <p class="user small" title={`${user.name}, ${rights}`}>
      <strong>
        <bdi>{user.name}</bdi>
      </strong>{' '}
      <span class="muted">{rights}</span>
    </p>
  )
}

function useConnectionStatus(): Status {
  const isLive = useIsLive()
  const isStale = useStore(staleStore)
  if (useStore(connectionStore) === 'connecting') return { tone: 'neutral', label: 'connecting' }
  if (!isLive) return { tone: 'error', label: 'offline' }
  return isStale ? { tone: 'error', label: 'no quorum' } : { tone: 'ok', label: 'live' }
}
