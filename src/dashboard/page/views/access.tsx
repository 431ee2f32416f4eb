import type { VNode } from 'preact'
import { Icon } from '../components/icon.js'
import { capitalized } from '../format.js'

/** Shown instead of everything else without a valid token. */
export const AccessPage = ({ reason }: { reason: 'no-token' | 'wrong-token' }): VNode => (
  <main class="access">
    <div class="card empty">
      <Icon name="lock" />
      <h1>{reason === 'no-token' ? 'This link has no token' : 'This token is not valid'}</h1>
      <p>
        Open the whole link that <code>shoal dashboard</code> printed, including the part after <code>#token=</code>.
        The token changes each time the command starts.
      </p>
    </div>
  </main>
)

/** Shown instead of everything else while the engine refuses the user. The reason has commands in backticks. */
export const RefusedPage = ({ reason }: { reason: string }): VNode => (
  <main class="access">
    <div class="card empty" role="alert">
      <Icon name="lock" />
      <h1>Access denied</h1>
      <p>
        {capitalized(reason)
          .split('`')
          .map((part, i) => (i % 2 === 1 ? <code key={part}>{part}</code> : part))}
      </p>
      <p>
        This page reconnects when the user has access again. With a new context file, start <code>shoal dashboard</code>{' '}
        again.
      </p>
    </div>
  </main>
)
