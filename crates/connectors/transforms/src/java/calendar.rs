//! Java's `GregorianCalendar` in UTC. It is Julian before 1582-10-15.

/// The Julian day number of 1970-01-01.
const EPOCH: i64 = 2_440_588;

/// 1582-10-15, in days since 1970.
const FIRST_GREGORIAN_DAY: i64 = -141_427;

/// The days since 1970. A month or a day beyond its range carries over.
pub(super) fn days(year: i64, month: i64, day: i64) -> i64 {
    // The year starts in March here, so the leap day comes last.
    let months = (year + 4800) * 12 + month - 3;
    let (year, month) = (months.div_euclid(12), months.rem_euclid(12));
    let julian = day + (153 * month + 2) / 5 + 365 * year + year.div_euclid(4) - 32_083 - EPOCH;
    let gregorian = julian - year.div_euclid(100) + year.div_euclid(400) + 38;
    if gregorian >= FIRST_GREGORIAN_DAY { gregorian } else { julian }
}

/// The year, month and day. The year before 1 is 0.
pub(super) fn date(days: i64) -> (i64, i64, i64) {
    let (centuries, rest) = if days >= FIRST_GREGORIAN_DAY {
        let all = days + EPOCH + 32_044;
        let centuries = (4 * all + 3) / 146_097;
        (centuries, all - 146_097 * centuries / 4)
    } else {
        (0, days + EPOCH + 32_082)
    };
    let years = (4 * rest + 3).div_euclid(1461);
    let in_year = rest - (1461 * years).div_euclid(4);
    let month = (5 * in_year + 2) / 153;
    let year = 100 * centuries + years - 4800 + month / 10;
    (year, month + 3 - 12 * (month / 10), in_year - (153 * month + 2) / 5 + 1)
}

/// The day of the week. Sunday is 0.
pub(super) fn weekday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// The year and the number of a day's week. Weeks start on Sunday, and the first holds January 1.
pub(super) fn week(day: i64) -> (i64, i64) {
    let saturday = day - weekday(day) + 6;
    let (year, ..) = date(saturday);
    (year, (saturday - days(year, 1, 1)) / 7 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_day_comes_back_from_its_date() {
        assert_eq!((date(0), date(FIRST_GREGORIAN_DAY - 1)), ((1970, 1, 1), (1582, 10, 4)));
        for day in (-3_000_000..3_000_000).step_by(97) {
            let (year, month, in_month) = date(day);
            assert_eq!(days(year, month, in_month), day);
        }
    }
}
