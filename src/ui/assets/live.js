/* Morphs each new version of the page into place, and says when the page is no longer current. */
(() => {
  const $ = (selector) => document.querySelector(selector);
  if (!document.body.hasAttribute("data-admitted")) return;
  const RETRY_MS = 2000;
  const SILENCE_MS = 40_000;
  const OFFLINE_MS = 5000;
  const SPEAK_MS = 5000;
  const LABELS = {
    connecting: "Connecting",
    live: "Live",
    paused: "Paused",
    lost: "Reconnecting",
    ended: "Signed out",
  };
  const badge = $("#live");
  const banner = $("#offline");
  const address = () => location.pathname + location.search;
  let source, followed, retry, offline, silence;
  let isPaused = false;

  const show = (state) => {
    if (state === "lost" && badge.dataset.state !== "lost") {
      const text = `No contact with this node. What you see is from ${new Date().toLocaleTimeString()}.`;
      offline = setTimeout(() => showBanner(text), OFFLINE_MS);
    } else if (state !== "lost") {
      clearTimeout(offline);
      banner.hidden = true;
    }
    badge.dataset.state = state;
    badge.textContent = LABELS[state];
    badge.ariaPressed = String(state === "paused");
    badge.title = state === "paused" ? "Resume live updates (p)" : "Pause live updates (p)";
    badge.hidden = state === "live" && !$("#main[data-live]");
    $("#main").inert = state === "ended";
    if ($("#session")) $("#session").textContent = state === "ended" ? "Sign in" : "Sign out";
  };
  const showBanner = (...content) => {
    banner.replaceChildren(...content);
    banner.hidden = false;
  };

  // The page stays, so that typed text is still there after a sign-in in another tab.
  const showEnd = () => {
    show("ended");
    $("#dialog").close();
    const href = `/ui/sign-in?${new URLSearchParams({ next: address() })}`;
    const link = Object.assign(document.createElement("a"), { href, textContent: "Sign in" });
    showBanner("Your session has ended, and this page is no longer current. ", link);
  };

  let spoken = $("#main .lead")?.textContent;
  setInterval(() => {
    const lead = $("#main .lead")?.textContent;
    // Counters and times change all the time, and would drown what a screen reader says.
    if (lead?.replace(/\d+/g, "") !== spoken?.replace(/\d+/g, ""))
      $("#announce").textContent = lead;
    spoken = lead;
  }, SPEAK_MS);

  document.addEventListener("htmx:after:swap", () => {
    const { title, tone, assets } = $("#main").dataset;
    const isLoaded = (url) => $(`head > :is([src="${url}"], [href="${url}"])`);
    if (!assets.split(" ").every(isLoaded)) return location.reload();
    document.title = title;
    const icon = $("link[rel=icon]");
    if (!icon.href.endsWith(`/${tone}.svg`)) icon.href = `/ui/icon/${tone}.svg`;
    document.dispatchEvent(new Event("page:updated"));
    // A filter or an order has changed the address.
    if (followed !== address()) connect();
  });

  const disconnect = () => {
    source?.close();
    clearTimeout(retry);
    clearTimeout(silence);
  };
  // An event source tells no status, so another request finds out why the stream is refused.
  const explain = async () => {
    disconnect();
    const failed = source;
    const response = await fetch("/ui/help", { method: "HEAD" }).catch(() => undefined);
    if (source !== failed) return;
    if (response?.status === 401 || response?.status === 403) return showEnd();
    show("lost");
    retry = setTimeout(connect, RETRY_MS);
  };
  const expectMessage = () => {
    clearTimeout(silence);
    silence = setTimeout(() => (show("lost"), connect()), SILENCE_MS);
  };
  const connect = () => {
    disconnect();
    followed = address();
    // A hidden tab would take one of the browser's few connections.
    if (document.hidden) return;
    const page = !isPaused && $("#main[data-live]") ? followed : "";
    source = new EventSource(`/ui/stream?${new URLSearchParams(page && { page })}`);
    source.onopen = () => show(isPaused ? "paused" : "live");
    source.onerror = explain;
    source.addEventListener("ping", expectMessage);
    source.addEventListener("page", ({ data }) => {
      expectMessage();
      const swap = { target: $("#main"), sourceElement: document.body, swap: "outerMorph" };
      if (followed === address()) void htmx.swap({ ...swap, text: JSON.parse(data) });
    });
    source.addEventListener("displaced", () => {
      disconnect();
      show("paused");
    });
    expectMessage();
  };

  badge.addEventListener("click", () => {
    isPaused = badge.dataset.state === "live";
    connect();
  });
  document.addEventListener("visibilitychange", connect);
  window.addEventListener("focus", () => source?.readyState === EventSource.CLOSED && connect());
  window.addEventListener("pagehide", disconnect);
  window.addEventListener("pageshow", connect);
})();
