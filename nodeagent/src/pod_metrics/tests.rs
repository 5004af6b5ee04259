//! From a pod's annotations and its text to a sample.

use std::time::Duration;

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::Instant,
};
use trireme_primitives::selector::LabelSelector;

use super::{
    exposition::{
        Metric,
        Reading::{Counter, Gauge},
        SeriesSum,
    },
    scraper::{Readings, Scraper},
    target::ScrapeTarget,
};

fn metric(name: &str, selector: &str) -> Metric {
    Metric { name: name.to_owned(), selector: LabelSelector::parse(selector).unwrap() }
}

const TEXT: &str = r#"# HELP waiting 5
waiting{queue="mail"} 3
waiting{note="a \"}\" 9 \\",queue="print",} 4e1 1700000000
waiting{queue="broken} 1000
waiting{queue="new"} NaN
waiting2 1000
requests_total{code="200"} 7
# TYPE hits counter
hits 2
# TYPE seats_total gauge
seats_total 8
# TYPE delay histogram
delay_count 6"#;

#[test]
fn the_selected_series_are_summed_however_the_text_is_cut() {
    for (name, selector, expected) in [
        ("waiting", "", Some(Gauge(43.0))),
        ("waiting", "queue=print", Some(Gauge(40.0))),
        ("waiting", "queue=new", None),
        ("wait", "", None),
        ("requests_total", "", Some(Counter(7.0))),
        ("requests", "code in (200,500)", Some(Counter(7.0))),
        ("requests_per_second", "", Some(Counter(7.0))),
        ("hits", "", Some(Counter(2.0))),
        ("seats_total", "", Some(Gauge(8.0))),
        ("delay_count", "", Some(Counter(6.0))),
    ] {
        for size in [1, 7, 1000] {
            let metric = metric(name, selector);
            let mut sum = SeriesSum::new(&metric);
            for chunk in TEXT.as_bytes().chunks(size) {
                sum.feed(chunk);
            }
            assert_eq!(sum.finish(), expected, "{name} {selector}");
        }
    }
}

#[test]
fn a_counter_becomes_its_recent_rate() {
    let start = Instant::now();
    let mut readings = Readings::default();
    for (second, count, rate, why) in [
        (0, 100.0, None, "one reading"),
        (1, 105.0, Some(5.0), "two readings"),
        (4, 108.0, Some(2.0), "since the first one"),
        (14, 208.0, Some(10.0), "older ones are dropped"),
        (24, 200.0, None, "the sum has fallen"),
        (25, 200.0, Some(0.0), "since then"),
        (500, 900.0, None, "nobody has asked for long"),
    ] {
        readings.add(Counter(count), start + Duration::from_secs(second));
        assert_eq!(readings.sample().map(|sample| sample.value), rate, "{why}");
    }
}

#[test]
fn annotations_lead_only_to_the_pod() {
    for (name, value, is_on_host, expected) in [
        ("scrape", "true", true, Some("10.0.0.1:80/metrics")),
        ("scrape", "false", false, None),
        ("port", "9090", false, Some("10.0.0.1:9090/metrics")),
        ("port", "9090", true, None),
        ("port", "80@other", false, None),
        ("path", "/stats?format=text", false, Some("10.0.0.1:80/stats?format=text")),
        ("path", "http://other/", false, Some("10.0.0.1:80/http://other/")),
        ("path", "/ HTTP/1.1\r\nHost: other", false, None),
    ] {
        let annotations = json!({ "prometheus.io/scrape": "true", format!("prometheus.io/{name}"): value });
        let ports = json!([{ "containerPort": 53, "protocol": "UDP" }, { "containerPort": 80 }]);
        let spec = json!({ "hostNetwork": is_on_host, "containers": [{ "name": "a", "ports": ports }] });
        let pod = serde_json::from_value(json!({ "metadata": { "annotations": annotations }, "spec": spec })).unwrap();
        let target = ScrapeTarget::of(&pod, [10, 0, 0, 1].into()).map(|target| format!("{}{}", target.address, target.path));
        assert_eq!(target.ok().as_deref(), expected, "{name}: {value}");
    }
}

#[tokio::test]
async fn only_a_complete_response_of_limited_size_counts() {
    for (reply, expected) in [
        ("200 OK\r\n\r\njobs 3\n".to_owned(), Some(Some(3.0))),
        ("200 OK\r\n\r\njobs_total 3\n".to_owned(), Some(Some(0.0))),
        ("200 OK\r\n\r\nother 3\n".to_owned(), Some(None)),
        ("200 OK\r\ncontent-length: 99\r\n\r\njobs 3\n".to_owned(), None),
        ("302 Found\r\nlocation: /\r\n\r\njobs 3\n".to_owned(), None),
        (format!("200 OK\r\n\r\njobs 3\n{}", "x".repeat(9 << 20)), None),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = ScrapeTarget { address: listener.local_addr().unwrap(), path: "/".parse().unwrap() };
        let response = format!("HTTP/1.1 {reply}");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        let sample = Scraper::default().sample("uid", &target, &metric("jobs", "")).await;
        assert_eq!(sample.ok().map(|sample| sample.map(|sample| sample.value)), expected, "{reply:.50}");
    }
}
