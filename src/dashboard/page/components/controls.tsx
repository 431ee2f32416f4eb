import type { ComponentChildren, VNode } from 'preact'
import { Icon, type IconName } from './icon.js'

interface ButtonProps {
  readonly icon?: IconName
  readonly variant?: 'primary' | 'danger' | 'quiet'
  /** For screen readers and as a tooltip, where the content does not say enough. */
  readonly label?: string
  readonly disabled?: boolean
  readonly isBusy?: boolean
  readonly onClick: () => void
  readonly children?: ComponentChildren
}

export const Button = ({ icon, variant, label, disabled, isBusy, onClick, children }: ButtonProps): VNode => (
  <button
    type="button"
    class={`button ${variant ?? ''} ${children ? '' : 'icon-only'}`}
    aria-label={label}
    title={label}
    disabled={disabled}
    aria-busy={isBusy}
    onClick={onClick}
  >
    {icon && <Icon name={icon} />}
    {children}
  </button>
)

export const Filter = (props: { label: string; value: string; onChange: (value: string) => void }): VNode => (
  <label class="filter">
    <Icon name="search" />
    <input
      type="search"
      aria-label={props.label}
      placeholder={props.label}
      value={props.value}
      onInput={(event) => props.onChange(event.currentTarget.value)}
    />
  </label>
)

interface SelectProps {
  readonly label: string
  /** The text of the first option, whose value is "". */
  readonly all: string
  readonly options: readonly string[]
  readonly value: string
  readonly onChange: (value: string) => void
}

/** A filter for one of the options. */
export const Select = ({ label, all, options, value, onChange }: SelectProps): VNode => (
  <select class="select" aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
    <option value="">{all}</option>
    {options.map((option) => (
      <option key={option} value={option}>
        {option}
      </option>
    ))}
  </select>
)

interface ToggleGroupProps<T> {
  readonly label: string
  readonly options: readonly T[]
  readonly value: T
  readonly onChange: (value: T) => void
}

export function ToggleGroup<T extends string>({ label, options, value, onChange }: ToggleGroupProps<T>): VNode {
  return (
    <fieldset class="toggle-group" aria-label={label}>
      {options.map((option) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {option}
        </button>
      ))}
    </fieldset>
  )
}

/** Links to the parts of one object. */
export const Tabs = (props: { tabs: readonly (readonly [title: string, href: string])[]; current: string }): VNode => (
  <nav class="tabs" aria-label="Sections">
    {props.tabs.map(([title, href]) => (
      <a key={href} href={href} aria-current={title === props.current ? 'page' : undefined}>
        {title}
      </a>
    ))}
  </nav>
)
