import {
  Button,
  Dropdown,
  DropdownItem,
  DropdownList,
  Masthead,
  MastheadBrand,
  MastheadContent,
  MastheadMain,
  MastheadToggle,
  MenuToggle,
} from "@patternfly/react-core";
import { MoonIcon, PlusIcon, SearchIcon, SunIcon, UserIcon } from "@patternfly/react-icons";
import { type ReactElement, useEffect, useState } from "react";
import { Link, useNavigate } from "react-router";
import { useIdentity } from "../access/identity";
import { connection } from "../api/connection";
import { useStore } from "../lib/store";
import { logOut } from "../login/login";
import logo from "../ui/logo.svg";
import { chooseTheme, theme } from "../ui/theme";
import { ClusterName } from "./ClusterName";

/** Behind a balancer, it changes with the connection. So screen readers do not announce it. */
function ServingMaster(): ReactElement {
  const { config, state } = useStore(connection);
  return (
    <span
      role="status"
      aria-live="off"
      aria-label="Master that serves the page"
      title="The master that serves the page"
      className="serving subtle when-wide"
    >
      {state === "disconnected" ? "disconnected" : config?.master}
    </span>
  );
}

function SearchButton(): ReactElement {
  const navigate = useNavigate();
  useEffect(() => {
    const openOnSlash = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, [contenteditable]");
      if (event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey) {
        event.preventDefault();
        void navigate("/search");
      }
    };
    addEventListener("keydown", openOnSlash);
    return () => removeEventListener("keydown", openOnSlash);
  }, [navigate]);
  return (
    <Link to="/search" className="search-link" aria-label="Search all kinds" aria-keyshortcuts="/">
      <SearchIcon />
      <span className="when-wide">Search all kinds</span>
      <kbd className="when-wide">/</kbd>
    </Link>
  );
}

function UserMenu(): ReactElement {
  const identity = useIdentity().data;
  const [isOpen, setOpen] = useState(false);
  return (
    <Dropdown
      isOpen={isOpen}
      onOpenChange={setOpen}
      popperProps={{ position: "right", maxWidth: "min(24rem, 90vw)" }}
      toggle={(ref) => (
        <MenuToggle
          ref={ref}
          variant="plain"
          aria-label={`User ${identity?.username ?? ""}`}
          isExpanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          <UserIcon /> <span className="when-wide user-name">{identity?.username}</span>
        </MenuToggle>
      )}
    >
      <div className="user-details">
        <strong>{identity?.username}</strong>
        <p className="subtle">Groups: {identity?.groups?.join(", ")}</p>
      </div>
      <DropdownList>
        <DropdownItem onClick={() => void logOut()}>Log out</DropdownItem>
      </DropdownList>
    </Dropdown>
  );
}

export function Header({
  isSidebarOpen,
  onToggleSidebar,
}: {
  isSidebarOpen: boolean;
  onToggleSidebar: () => void;
}): ReactElement {
  const other = useStore(theme) === "dark" ? "light" : "dark";
  return (
    <Masthead display={{ default: "inline" }}>
      <MastheadMain>
        <MastheadToggle>
          <Button
            variant="plain"
            isHamburger
            isExpanded={isSidebarOpen}
            aria-label="Navigation"
            aria-controls="sidebar"
            onClick={onToggleSidebar}
          />
        </MastheadToggle>
        <MastheadBrand>
          <Link to="/" className="brand" aria-label="Trireme">
            <img src={logo} alt="" width={32} height={32} />
            <span className="when-wide">Trireme</span>
          </Link>
        </MastheadBrand>
      </MastheadMain>
      <MastheadContent className="header-content">
        <ClusterName />
        <SearchButton />
        <Link to="/apply" className="apply-link" aria-label="Apply YAML">
          <PlusIcon /> <span className="when-wide">Apply YAML</span>
        </Link>
        <ServingMaster />
        <Button
          variant="plain"
          aria-label={`Use the ${other} theme`}
          icon={other === "dark" ? <MoonIcon /> : <SunIcon />}
          onClick={() => chooseTheme(other)}
        />
        <UserMenu />
      </MastheadContent>
    </Masthead>
  );
}
